//! The error type in the documentation of `convert_errors!`, shared by a route and a job.

#![expect(dead_code, unreachable_pub, reason = "it stands as in the guide")]

use axum::{http::StatusCode, response::IntoResponse, response::Response};
use idem::{
    BoxError, Engine, Job, Operation, Problem,
    admin::{Admin as _, Notes},
    testing::{Harness as _, SqliteHarness},
};

// The guide's code begins.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    #[error("The amount must be positive")]
    BadAmount,
    #[error("The payment does not have that much left to refund")]
    NotRefundable,
    #[error("The request has failed")]
    Failed(#[source] BoxError),
}

impl From<idem::Error> for AppError {
    fn from(error: idem::Error) -> Self {
        // If a step has failed with one of our errors, we get it back.
        error.downcast().unwrap_or_else(|other| Self::Failed(other.into()))
    }
}
idem::convert_errors!(AppError); // idem's other error types use the conversion above

impl From<sqlx::Error> for AppError {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl IntoResponse for AppError {
    fn into_response(self) -> Response {
        let problem = match self {
            Self::BadAmount => Problem::new(StatusCode::BAD_REQUEST, self.to_string()).leave_key_free(),
            Self::NotRefundable => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, self.to_string()),
            Self::Failed(error) => Problem::from_error(error),
        };
        problem.into_response()
    }
}
// The guide's code ends.

#[test]
fn the_type_is_that_of_the_guide() {
    let (_, rest) = include_str!("app_error.rs").split_once("begins.\n").unwrap();
    let (code, _) = rest.split_once("// The guide's code ends").unwrap();
    assert!(include_str!("../../../../idem-core/src/values/convert_errors.md").contains(code));
}

#[tokio::test]
async fn an_operator_sees_the_cause_of_a_job_and_a_client_does_not() {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    let own = store.clone();
    let shared =
        async move || Ok::<_, AppError>(sqlx::query("SELECT 1 FROM wallets").execute(own.pool()).await?);
    assert_eq!(shared().await.unwrap_err().into_response().status(), 500);
    let job = Job::new(&Engine::new(store.clone()), "refill", async move |mut op: Operation, (): ()| {
        op.effect("charge", crate::rig::A_DAY, async |_| Ok(())).await?;
        shared().await?;
        Ok(())
    });
    job.run(1, ()).await.unwrap_err();
    let record = store.find(&job.id(1).unwrap()).await.unwrap().unwrap();
    assert!(Notes::of(&record).failure().unwrap().contains("no such table: wallets"));
}
