//! Keeps the secrets of URLs out of the texts that idem stores or logs.

/// Keeps only the scheme and the host of each URL, since clients quote the URL in their errors. A path is the secret
/// of many webhooks, and may hold the further URLs of a list.
pub fn without_secrets(text: &str) -> String {
    let words = text.split_inclusive(|it: char| it.is_whitespace() || it == '"').map(|word| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        // A query may have these marks too, so they end the URL only at the end of the word.
        let url = rest.trim_end_matches(|it: char| it.is_whitespace() || "\"'`)>,.:;".contains(it));
        let after = rest.split_at(url.len()).1;
        let (authority, cut) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
        let cut: String = cut.chars().take(1).chain((cut.len() > 1).then_some('…')).collect();
        let (user, host) = authority.rsplit_once('@').map_or(("", authority), |(_, host)| ("…@", host));
        format!("{scheme}://{user}{host}{cut}{after}")
    });
    words.collect()
}

#[cfg(test)]
mod tests {
    use super::without_secrets;

    #[test]
    fn a_url_loses_what_can_be_a_secret() {
        for (text, cut) in [
            ("for url (https://a.test/pay?q=(1)&key=sk): closed", "for url (https://a.test/…): closed"),
            ("postgres://shop:p@ss@db:5432/shop is away", "postgres://…@db:5432/… is away"),
            (
                "cannot connect to nats://shop:pw@a.test:4222,nats://shop:pw@b.test:4222",
                "cannot connect to nats://…@a.test:4222,nats:/…",
            ),
            ("amqp://a.test/shop;amqp://shop:pw@b.test/shop", "amqp://a.test/…"),
            ("{\"url\":\"https://sk:@a.test?key=sk\"}\nwhy?", "{\"url\":\"https://…@a.test?…\"}\nwhy?"),
            ("https://a.test/users/a@b.test, or a@b.test?", "https://a.test/…, or a@b.test?"),
            (
                "redis://cache/0?password=sk http://a.test/ http://a.test#sk",
                "redis://cache/… http://a.test/ http://a.test#…",
            ),
        ] {
            assert_eq!(without_secrets(text), cut);
            assert_eq!(without_secrets(cut), cut);
        }
    }
}
