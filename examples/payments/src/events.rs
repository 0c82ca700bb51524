use idem::{BoxError, outbox::Outgoing, outbox::Publisher};

#[derive(Debug)]
pub struct HttpPublisher {
    pub http: reqwest::Client,
    pub url: String,
}

#[async_trait::async_trait]
impl Publisher for HttpPublisher {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let request = self.http.post(format!("{}/{}", self.url, message.topic()));
        let request = request.header("event-id", message.id().to_string());
        let request = request.header("content-type", message.content_type());
        match crate::provider::send(request.body(message.payload().clone())).await? {
            (200..=299, _) => Ok(()),
            (status, _) => Err(format!("the receiver returned {status}").into()),
        }
    }
}
