use idem::{BoxError, Effect, Fault, JobName, Operation};
use serde_json::{Value, json};

use crate::{App, provider};

/// Its key and its input are the id of a payment.
pub const RECEIPT: JobName<String> = JobName::new("receipt");

const ADMINS: &str = "SELECT email FROM users JOIN payments USING (account)
    WHERE payments.id = $1 AND role = 'admin'";

pub async fn send(mut op: Operation, app: App, id: String) -> Result<(), BoxError> {
    // The addresses are read inside the call, so idem never stores them.
    let call = async |_| {
        let to: Vec<String> = sqlx::query_scalar(ADMINS).bind(&id).fetch_all(app.store.pool()).await?;
        app.mailer.send(&json!({ "to": to, "subject": format!("Your receipt for {id}") })).await
    };
    Ok(op.effect("mail", Effect::repeatable(), call).await?)
}

#[derive(Clone)]
pub struct Mailer {
    pub http: reqwest::Client,
    pub url: String,
}

impl Mailer {
    async fn send(&self, mail: &Value) -> Result<(), Fault> {
        match provider::send(self.http.post(format!("{}/mails", self.url)).json(mail)).await? {
            (200..=299, _) => Ok(()),
            (status, _) => Err(Fault::unknown(format!("the mailer returned {status}"))),
        }
    }
}
