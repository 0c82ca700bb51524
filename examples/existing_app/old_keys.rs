//! The lookup in the shop's own table of idempotency keys, which stays for one retention period.

use idem::prelude::*;

use super::repository::Repository;

/// Returns the response that the old code has given to this key.
pub(crate) async fn old_response(
    op: &Operation,
    repository: &dyn Repository,
) -> Result<Option<StoredResponse>, Problem> {
    // idem removes the quotes of a key, but the old code stored the header as it came.
    let bare = op.id().key().as_str();
    let quoted = format!("\"{}\"", bare.replace('\\', "\\\\").replace('"', "\\\""));
    let old = repository.old_response(op.id().scope().as_str(), [bare, &quoted]).await?;
    let Some((status, body)) = old else { return Ok(None) };
    Ok(Some(StoredResponse::new(u16::try_from(status)?, body)?.header("content-type", "application/json")))
}
