//! A fake provider for each call of a recipe, so that a test can decline one call alone.

use std::{cell::RefCell, collections::BTreeMap, fmt::Display};

use idem::{
    Fault,
    engine::ProviderKey,
    testing::{Harness, Provider, ProviderError, Trial},
};

thread_local! {
    /// The recipes call free functions. Each test has one thread.
    static PROVIDERS: RefCell<BTreeMap<String, Provider>> = const { RefCell::new(BTreeMap::new()) };
}

/// Installs a provider for each name. Those in `declining` decline their calls.
pub(super) fn install<const N: usize>(
    trial: &Trial<impl Harness>,
    names: [&str; N],
    declining: &[&str],
) -> [Provider; N] {
    names.map(|name| {
        let provider = trial.provider(name);
        let provider = if declining.contains(&name) { provider.declining() } else { provider };
        PROVIDERS.with_borrow_mut(|providers| providers.insert(name.to_owned(), provider.clone()));
        provider
    })
}

/// Calls a provider as rule 2 says. `None` is a decline.
pub(super) async fn ask(
    name: &str,
    input: impl Display + Send,
    key: ProviderKey,
) -> Result<Option<String>, Fault> {
    let provider = PROVIDERS.with_borrow(|providers| providers[name].clone());
    match provider.call(key, input).await {
        Ok(id) => Ok(Some(id)),
        Err(ProviderError::Declined) => Ok(None),
        Err(error @ ProviderError::Refused) => Err(Fault::not_done(error)),
        Err(error) => Err(Fault::unknown(error)),
    }
}

pub(super) async fn charge_card(cents: i64, key: ProviderKey) -> Result<Option<String>, Fault> {
    ask("charge", cents, key).await
}

pub(super) async fn refund_charge(charge: &str, key: ProviderKey) -> Result<Option<String>, Fault> {
    ask("refund", charge, key).await
}
