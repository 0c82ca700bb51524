//! Plain values: keys, fingerprints, responses, recovery points, the policy and errors.

pub(crate) mod canonical;
pub(crate) mod checkpoint;
pub(crate) mod digest;
pub mod error;
pub(crate) mod error_text;
pub mod fingerprint;
pub(crate) mod key;
pub(crate) mod keyring;
pub(crate) mod policy;
pub(crate) mod provider_key;
pub(crate) mod response;
#[doc(hidden)]
pub mod trace_context;
pub(crate) mod url_secrets;
