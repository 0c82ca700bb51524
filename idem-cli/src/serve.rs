//! The web console on this machine, without an application around it.

use std::net::SocketAddr;

use axum::{
    Router,
    extract::{Path, Request},
    http::{StatusCode, header, request::Parts},
    middleware::{self, Next},
    response::{Html, IntoResponse as _},
    routing::get,
};
use idem_console::{Console, Desk, Person};
use idem_core::{admin::Decided, error::Invalid};
use tokio::net::TcpListener;
use uuid::Uuid;

use crate::{Output, exit, say};

const NO_TOKEN: &str =
    "Open the whole address that `idem console` has printed. It is a new one after each start.";

/// Serves the pages until the process ends. Only a browser that has opened the printed address gets in.
pub(crate) async fn console(desk: Desk, listen: SocketAddr, by: Option<String>) -> Output {
    if !listen.ip().is_loopback() {
        let why = "a loopback address, such as 127.0.0.1:8080, because the pages are not encrypted. Mount idem-console for other people";
        return Err(Invalid::new("--listen", why).into());
    }
    if let Some(name) = &by {
        // Otherwise only the first decision would refuse the name.
        Decided::new(name.trim(), "a reason")?;
    }
    let listener = TcpListener::bind(listen).await?;
    let token = Uuid::new_v4().simple().to_string();
    let cookie = format!("idem_{}={token}", listener.local_addr()?.port());
    let (person, known) = (Person::new(by.as_deref().unwrap_or("a guest")), cookie.clone());
    // A person who can open the database sees everything in it anyway.
    let person = person.decides(by.is_some()).reveals(true);
    let check_cookie = middleware::from_fn(move |request: Request, next: Next| {
        let cookies = request.headers().get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
        let is_known = cookies.flat_map(|it| it.split("; ")).any(|it| it == known);
        async move {
            if is_known { next.run(request).await } else { (StatusCode::FORBIDDEN, NO_TOKEN).into_response() }
        }
    });
    let pages = Console::new(desk, move |_: &Parts| Some(person.clone())).router().layer(check_cookie);
    say(&format!("Open http://{}/enter/{token}\n", listener.local_addr()?))?;
    let enter = async move |Path(given): Path<String>| {
        if given != token {
            return (StatusCode::FORBIDDEN, NO_TOKEN).into_response();
        }
        let cookie = format!("{cookie}; HttpOnly; SameSite=Strict; Path=/");
        // A redirect would not send the cookie if the address was opened from another site, such as a chat.
        let page = r#"<meta http-equiv="refresh" content="0; url=/"><a href="/">Go on</a>"#;
        ([(header::SET_COOKIE, cookie)], Html(page)).into_response()
    };
    let app = Router::new().route("/enter/{token}", get(enter)).merge(pages);
    axum::serve(listener, app).await?;
    Ok((String::new(), exit::DONE))
}
