//! Records a request, and finds the rules of its server.

use http::Uri;
use idem_core::error::{Invalid, StoreError, StoreErrorKind};

use super::{
    Core, TRIES,
    attempt::{codec_failed, is_same_origin},
};
use crate::{Draft, Error, ErrorKind, Host, Intent, draft::random_key, journal::Entry};

impl Core {
    pub(super) async fn record(&self, name: &str, mut draft: Draft) -> Result<Intent, Error> {
        if name.is_empty() || name.len() > 255 || name.contains('\0') {
            return Err(Invalid::new("name", "1 to 255 bytes of text without NUL").seen(name.len()).into());
        }
        if let Some(account) = self.account.as_ref().filter(|it| !(1..=255).contains(&it.len())) {
            return Err(Invalid::new("account", "a stable id of 1 to 255 bytes").seen(account.len()).into());
        }
        self.retry.check()?;
        if self.moved.iter().any(|(from, to)| from.scheme().is_none() || to.scheme().is_none()) {
            return Err(Invalid::new("moved", "two addresses with a scheme and a host").into());
        }
        draft.uri = self.moved(draft.uri);
        let host = self.host_of(&draft.uri);
        draft.take_key(host)?;
        draft.check()?;
        if draft.body.len() > self.max_request {
            // It may have been recorded under a higher limit.
            if let Some(there) = self.journal.find(name).await? {
                return self.same(there, &draft).await;
            }
            let allowed = format!("at most {} bytes (Client::max_request)", self.max_request);
            return Err(Invalid::new("draft body", allowed).seen(draft.body.len()).into());
        }
        let key = draft.key.clone().unwrap_or_else(random_key);
        let hidden = match &self.codec {
            Some(codec) => codec.hide(draft.clone()).await.map_err(codec_failed)?,
            None => draft.clone(),
        };
        if hidden.uri.authority() != draft.uri.authority() {
            return Err(Invalid::new(
                "codec",
                "one that keeps the host of the address, because its rules count",
            )
            .into());
        }
        let entry = Entry {
            account: self.account.clone(),
            ..Entry::new(name, key, hidden, host, self.journal.now())
        };
        let mut last = None;
        for _ in 0..TRIES {
            match self.journal.add(&entry).await {
                Ok(true) => return Ok(Intent::of(entry)),
                Ok(false) => {
                    // The entry was removed between the two calls.
                    let Some(there) = self.journal.find(name).await? else { continue };
                    return self.same(there, &draft).await;
                }
                // The entry may be there. Adding it again settles that.
                Err(error) if error.kind() == StoreErrorKind::Unknown => last = Some(error),
                Err(error) => return Err(error.into()),
            }
        }
        let changing =
            || StoreError::new(StoreErrorKind::Unavailable, "add").because("it was removed each time");
        Err(last.unwrap_or_else(changing).into())
    }

    /// The intent that already has this name, if it is the same request.
    async fn same(&self, there: Entry, draft: &Draft) -> Result<Intent, Error> {
        self.check_account(&there)?;
        let mut first = self.reveal(&there).await?;
        first.uri = self.moved(first.uri);
        let has_other_key = draft.key.as_ref().is_some_and(|key| *key != there.key);
        if let Some(part) = first.difference(draft).or_else(|| has_other_key.then(|| "key".to_owned())) {
            let text = format!(
                "another request is recorded under this name, and may have been carried out: the {part} \
                 differs. Record the first request unchanged; use a new name only for a new operation"
            );
            return Err(Error::new(ErrorKind::OtherDraft, text));
        }
        Ok(Intent::of(there))
    }

    pub(super) fn owns(&self, entry: &Entry) -> bool {
        entry.account.is_none() || entry.account == self.account
    }

    pub(super) fn check_account(&self, entry: &Entry) -> Result<(), Error> {
        let text =
            "another account has recorded this name; use its client, or put the account into your names";
        if self.owns(entry) { Ok(()) } else { Err(Error::new(ErrorKind::OtherAccount, text)) }
    }

    /// The present address.
    pub(super) fn moved(&self, uri: Uri) -> Uri {
        self.moved.iter().fold(uri, |uri, (from, to)| {
            if !is_same_origin(&uri, from) {
                return uri;
            }
            let mut parts = uri.clone().into_parts();
            (parts.scheme, parts.authority) = (to.scheme().cloned(), to.authority().cloned());
            Uri::from_parts(parts).unwrap_or(uri)
        })
    }

    /// The entry under the present rules. The owner may have learned that the server forgets earlier.
    pub(super) fn with_rules(&self, mut entry: Entry) -> Entry {
        entry.horizon = entry.horizon.min(self.host_of(&entry.draft.uri).horizon());
        entry
    }

    /// The rules of the server of a recorded request. A server that has moved keeps its rules, unless the new address has others.
    pub(super) fn host_of(&self, recorded: &Uri) -> &Host {
        let rules = |uri: &Uri| self.hosts.get(&server(uri.authority()?.as_str()));
        rules(&self.moved(recorded.clone())).or_else(|| rules(recorded)).unwrap_or(&self.host)
    }
}

/// The name of a server in the list of rules, also if it is given as an address or with the usual port.
pub(super) fn server(authority: &str) -> String {
    let host = authority.split_once("://").map_or(authority, |(_, rest)| rest);
    let host = host.split('/').next().unwrap_or_default().to_ascii_lowercase();
    let host = host.strip_suffix(":443").or_else(|| host.strip_suffix(":80")).unwrap_or(&host);
    host.trim_end_matches('.').to_owned()
}
