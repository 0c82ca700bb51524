//! Puts real HTTP between the load and a contestant.

use axum::{Router, body::Body, extract::Request, http::StatusCode, serve::ListenerExt as _};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio::net::TcpListener;

pub(crate) fn client() -> Client<HttpConnector, Body> {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    Client::builder(TokioExecutor::new()).build(connector)
}

/// Serves the contestant on loopback, and returns a router that sends each charge there.
pub(crate) async fn serve(app: Router) -> Router {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let listener = listener.tap_io(|stream| stream.set_nodelay(true).expect("an option"));
    tokio::spawn(axum::serve(listener, app).into_future());
    sending_to(&format!("http://{address}/charges"))
}

/// Returns a router that sends each request to this URL, and reads the whole response.
pub(crate) fn sending_to(url: &str) -> Router {
    let (client, url) = (client(), url.parse::<axum::http::Uri>().expect("a URL"));
    Router::new().fallback(async move |mut request: Request| {
        *request.uri_mut() = url;
        let (head, body) = client.request(request).await.expect("a response").into_parts();
        let body = axum::body::to_bytes(Body::new(body), usize::MAX).await.expect("a body");
        assert!(head.status.is_success() && body.starts_with(b"\"ch_"), "{}: {body:?}", head.status);
        StatusCode::CREATED
    })
}
