//! A customer, who uses only the routes.

use axum::{Extension, Router, body::to_bytes, http::Request};
use chrono::{TimeDelta, Utc};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::app::Account;

pub struct Customer {
    pub router: Router,
}

/// Each request has a new key, as from another browser tab.
pub fn request(path: &str, body: &Value) -> Request<String> {
    let request = Request::post(path).header("idempotency-key", uuid::Uuid::new_v4().to_string());
    request.header("content-type", "application/json").body(body.to_string()).unwrap()
}

pub fn move_to_day(day: i64) -> Value {
    json!({ "move_to": Utc::now() + TimeDelta::days(day) })
}

impl Customer {
    pub fn new(router: &Router, account: &str) -> Self {
        Self { router: router.clone().layer(Extension(Account(account.to_owned()))) }
    }

    pub async fn look(&self) -> Value {
        let request = Request::get("/subscription").body(String::new()).unwrap();
        let response = self.router.clone().oneshot(request).await.unwrap();
        serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap()
    }

    pub async fn subscribe(&self) -> u16 {
        self.post("/subscription", Value::Null).await
    }

    pub async fn pause(&self) -> u16 {
        self.post("/subscription/pause", Value::Null).await
    }

    pub async fn pause_as_seen(&self, seen: &Value) -> u16 {
        self.post("/subscription/pause", json!({ "revivals": seen["revivals"] })).await
    }

    pub async fn change(&self, action: impl Into<Value>) -> u16 {
        self.change_as_seen(&self.look().await, action).await
    }

    pub async fn change_as_seen(&self, seen: &Value, action: impl Into<Value>) -> u16 {
        let body = json!({ "period": seen["period"], "version": seen["version"], "action": action.into() });
        self.post("/subscription/changes", body).await
    }

    async fn post(&self, path: &str, body: Value) -> u16 {
        self.router.clone().oneshot(request(path, &body)).await.unwrap().status().as_u16()
    }
}
