//! The web console on this machine, without an application around it.

use std::net::SocketAddr;

use axum::{
    Router,
    extract::Path,
    http::{StatusCode, header, request::Parts},
    response::{Html, IntoResponse as _},
    routing::get,
};
use idem_console::{Console, Desk, Person};
use idem_core::error::Invalid;
use tokio::net::TcpListener;
use uuid::Uuid;

use crate::{Output, exit, say};

/// Serves the pages until the process ends. Only a browser that has opened the printed address gets in.
pub(crate) async fn console(desk: Desk, listen: SocketAddr, by: Option<String>) -> Output {
    if !listen.ip().is_loopback() {
        let why = "a loopback address, such as 127.0.0.1:8080, because the pages are not encrypted. Mount idem-console for other people";
        return Err(Invalid::new("--listen", why).into());
    }
    let listener = TcpListener::bind(listen).await?;
    let token = Uuid::new_v4().simple().to_string();
    let cookie = format!("idem_{}={token}", listener.local_addr()?.port());
    let (person, known) = (Person::new(by.as_deref().unwrap_or("a guest")), cookie.clone());
    // A person who can open the database sees everything in it anyway.
    let person = person.decides(by.is_some()).reveals(true);
    let console = Console::new(desk, move |parts: &Parts| {
        let cookies = parts.headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
        cookies.flat_map(|it| it.split("; ")).any(|it| it == known).then(|| person.clone())
    });
    say(&format!("Open http://{}/enter/{token}\n", listener.local_addr()?))?;
    let enter = async move |Path(given): Path<String>| {
        if given != token {
            return (StatusCode::FORBIDDEN, "The address is not complete.").into_response();
        }
        let cookie = format!("{cookie}; HttpOnly; SameSite=Strict; Path=/");
        // A redirect would not send the cookie if the address was opened from another site, such as a chat.
        let page = r#"<meta http-equiv="refresh" content="0; url=/"><a href="/">Go on</a>"#;
        ([(header::SET_COOKIE, cookie)], Html(page)).into_response()
    };
    let app = Router::new().route("/enter/{token}", get(enter)).merge(console.router());
    axum::serve(listener, app).await?;
    Ok((String::new(), exit::DONE))
}
