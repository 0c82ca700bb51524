use axum::{http::StatusCode, response::IntoResponse, response::Response};
use idem::{BoxError, Problem};

#[derive(Debug, thiserror::Error)]
pub enum AppError {
    #[error("The token is wrong")]
    WrongToken,
    #[error("{0} is not an admin")]
    NotAdmin(String),
    #[error("The amount must be positive")]
    BadAmount,
    #[error("The order has another payment")]
    OrderTaken,
    #[error("Not that much is left to refund")]
    NotRefundable,
    /// Every error that is not a decision of this service.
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
        let title = self.to_string();
        let problem = match self {
            Self::WrongToken => Problem::new(StatusCode::UNAUTHORIZED, title),
            Self::NotAdmin(_) => Problem::new(StatusCode::FORBIDDEN, title),
            Self::BadAmount => Problem::new(StatusCode::BAD_REQUEST, title).leave_key_free(),
            Self::OrderTaken => Problem::new(StatusCode::CONFLICT, title),
            Self::NotRefundable => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, title),
            Self::Failed(error) => Problem::from_error(error),
        };
        problem.into_response()
    }
}
