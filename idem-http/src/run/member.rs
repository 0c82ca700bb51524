//! Gives a client's retry the member of the first request.

use http::Extensions;
use idem_core::Operation;

use crate::{
    idempotency::extension::StoredExtension,
    stored::captured::{ExtensionJson, decode},
};

/// Replaces the extension of `store_extension` with the one that an earlier run has stored.
///
/// # Errors
/// Why the operation is blocked.
pub(super) async fn restore_first(
    extension: StoredExtension,
    operation: &Operation,
    extensions: &mut Extensions,
) -> Result<(), String> {
    let Some(stored) = operation.first_request().await? else { return Ok(()) };
    let first = decode(stored.data()).map_err(|error| error.to_string())?;
    first.extensions().get().map_or(Ok(()), |ExtensionJson(json)| (extension.restore)(json, extensions))
}
