//! Decides which requests are the same, unless a route has its own rule.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use http::{HeaderName, header, request::Parts};
use idem_core::{
    Fingerprint,
    fingerprint::{FingerprintBuilder, Fingerprints},
};

use crate::Idempotency;

/// The rule of a route, which gets the head and the body of the request.
pub(crate) type Custom = Arc<dyn Fn(&Parts, &Bytes) -> Fingerprints + Send + Sync>;

#[derive(Clone, Default)]
pub(crate) struct FingerprintRule {
    pub(crate) custom: Option<Custom>,
    pub(crate) ignored_query: Vec<String>,
    /// The headers whose values count.
    pub(crate) headers: Vec<HeaderName>,
    pub(crate) pepper: Option<Vec<u8>>,
    is_revised: bool,
    /// The other peppers and rules that a record may have. Each pepper counts with each rule, so the order of the
    /// settings does not matter.
    other_peppers: Vec<Vec<u8>>,
    other_rules: Vec<Self>,
}

impl Idempotency {
    /// Gives new records [the revised fingerprints](FingerprintBuilder::revised): the order of a form or query
    /// counts if a name repeats, and a byte order mark before JSON does not. Default off.
    ///
    /// Set it unless a process of idem 0.1.0 shares the store. Records of both kinds match with and without it.
    #[must_use]
    pub fn revised_fingerprints(self) -> Self {
        self.set(|settings| settings.fingerprint.is_revised = true)
    }

    /// Makes the fingerprint an HMAC with this secret. Then a reader of the table cannot find a short body by hashing guesses. A
    /// custom [`fingerprint`](Self::fingerprint) has to use its own secret.
    ///
    /// Records without a pepper stay valid. For a rolling deploy, see [`accept_pepper`](Self::accept_pepper).
    #[must_use]
    pub fn pepper(self, secret: impl Into<Vec<u8>>) -> Self {
        let secret = secret.into();
        // Not refused, because records may exist that were written with it.
        if secret.len() < 16 {
            tracing::warn!("the pepper has fewer than 16 bytes and can be guessed; use 32 random bytes");
        }
        self.set(|settings| settings.fingerprint.pepper = Some(secret))
    }

    /// Also recognises retries whose record was written with this [`pepper`](Self::pepper); default none.
    ///
    /// To add or rotate a pepper while old and new processes run side by side, deploy three times:
    ///
    /// ```
    /// # fn set(idem: idem_http::Idempotency, old: &str, new: &str) {
    /// let first = idem.clone().pepper(old).accept_pepper(new);
    /// let second = idem.clone().pepper(new).accept_pepper(old);
    /// let third = idem.pepper(new); // when the records with the old pepper have ended and expired
    /// # }
    /// ```
    ///
    /// A record keeps its fingerprint, so the provider keys of open operations do not change.
    #[must_use]
    pub fn accept_pepper(self, secret: impl Into<Vec<u8>>) -> Self {
        self.set(|settings| settings.fingerprint.other_peppers.push(secret.into()))
    }

    /// Also recognises retries whose record was written under the fingerprint rule of `other`; default none.
    ///
    /// The rule consists of [`ignore_query`](Self::ignore_query), [`fingerprint_header`](Self::fingerprint_header),
    /// [`fingerprint`](Self::fingerprint), the pepper, and all that `other` accepts. New records get the rule of
    /// `self`. Deploy in the same steps as for [`accept_pepper`](Self::accept_pepper). Meanwhile, two requests
    /// may count as the same if one of the rules says so.
    ///
    /// ```
    /// # fn set(old: idem_http::Idempotency) {
    /// let new = old.clone().ignore_query(["trace"]);
    /// let first = old.clone().accept_rule(&new);
    /// let second = new.accept_rule(&old);
    /// # }
    /// ```
    #[must_use]
    pub fn accept_rule(self, other: &Self) -> Self {
        let mut other = other.settings.fingerprint.clone();
        self.set(|settings| {
            let own = &mut settings.fingerprint;
            own.other_peppers.extend(other.pepper.take());
            own.other_peppers.append(&mut other.other_peppers);
            own.other_peppers.sort();
            own.other_peppers.dedup();
            own.other_rules.append(&mut other.other_rules);
            own.other_rules.push(other);
        })
    }
}

impl FingerprintRule {
    /// Returns the fingerprint for a new record, and all that an existing record of this request may have.
    pub(crate) fn of(&self, parts: &Parts, body: &Bytes) -> Fingerprints {
        let others = self.other_rules.iter().map(|rule| self.under(rule, parts, body));
        others.fold(self.under(self, parts, body), |all, more| more.iter().fold(all, Fingerprints::accept))
    }

    /// Applies one rule with each pepper of `self`, and with none for records from before the first pepper.
    fn under(&self, rule: &Self, parts: &Parts, body: &Bytes) -> Fingerprints {
        if let Some(custom) = &rule.custom {
            return custom(parts, body);
        }
        let with = |pepper: Option<&Vec<u8>>| match pepper {
            Some(pepper) => rule.content(parts, body).pepper(pepper).finish(),
            None => rule.content(parts, body).finish(),
        };
        let current = self.pepper.as_ref();
        let others = self.other_peppers.iter().map(Some).chain([None]).filter(|other| *other != current);
        others.fold(with(current), |all, pepper| with(pepper).iter().fold(all, Fingerprints::accept))
    }

    /// Collects the method, path, normalised query, configured headers, content type and canonical body.
    fn content(&self, parts: &Parts, body: &Bytes) -> FingerprintBuilder {
        let ignored: Vec<&str> = self.ignored_query.iter().map(String::as_str).collect();
        let content_type = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let request = Fingerprint::of("http")
            .field("method", parts.method.as_str())
            .field("path", original_path(parts))
            .query_ignoring(parts.uri.query().unwrap_or_default(), &ignored)
            .content(content_type, body);
        let request = if self.is_revised { request.revised() } else { request };
        let lines = self
            .headers
            .iter()
            .flat_map(|name| parts.headers.get_all(name).iter().map(move |value| (name, value)));
        lines.fold(request, |request, (name, value)| request.field(&format!("header {name}"), value))
    }
}

/// Shows which settings are used, but not the pepper.
impl fmt::Debug for FingerprintRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FingerprintRule")
            .field("custom", &self.custom.is_some())
            .field("ignored_query", &self.ignored_query)
            .field("headers", &self.headers)
            .field("peppered", &self.pepper.is_some())
            .field("is_revised", &self.is_revised)
            .field("other_peppers", &self.other_peppers.len())
            .field("other_rules", &self.other_rules)
            .finish()
    }
}

/// Returns the path that the client sent. Inside axum's `nest`, `/v1/charges` and `/v2/charges` both appear as `/charges`.
///
/// A handler may send another request with the extensions of its own request. Then the path is not the end of the original path.
pub(crate) fn original_path(parts: &Parts) -> &str {
    #[cfg(feature = "axum")]
    if let Some(axum::extract::OriginalUri(uri)) = parts.extensions.get()
        && (parts.uri.path() == "/" || uri.path().ends_with(parts.uri.path()))
    {
        return uri.path();
    }
    parts.uri.path()
}
