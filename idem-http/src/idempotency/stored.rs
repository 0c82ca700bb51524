//! The settings for requests that a worker finishes without their client.

use std::sync::Arc;

use http::{Extensions, HeaderName};
use idem_core::Scope;

use super::Idempotency;

impl Idempotency {
    /// Stores each request with its claim, so that a [`Worker`](idem_core::worker::Worker) can finish the
    /// requests that clients abandon; default off. Give the worker each wrapped handler with
    /// [`route`](idem_core::worker::Worker::route).
    ///
    /// The stored parts are the method, the path and query that the client sent, the headers `Accept`,
    /// `Accept-Language`, `Content-Encoding`, `Content-Language` and `Content-Type`, the header with the key,
    /// those of [`fingerprint_header`](Self::fingerprint_header) and [`store_header`](Self::store_header),
    /// and the body. `Host`, `Authorization`, `Cookie` and headers with names like secrets, such as
    /// `X-Api-Key`, are never stored. The request is kept until its response is stored, and without a
    /// response at most as long as the record.
    ///
    /// A header whose value is a part of the scope is stored too, unless its name is like a secret. The
    /// worker runs nothing if its request gives another scope or fingerprint, and lists the operation as
    /// blocked. Name every other header that the handler acts on with `store_header` or `fingerprint_header`.
    ///
    /// A request above [`StoredRequest::MAX_DATA`](idem_core::store::StoredRequest::MAX_DATA) bytes in all
    /// runs, but is not stored. If its client abandons it, it is only reported.
    ///
    /// A value is a part of the scope if it appears there as whole words: with the scope `7/berlin`, `Shop:
    /// berlin` is stored, but not `Shop: ber`. If the scope's closure returns `None` or panics for the
    /// worker, the request runs unchecked under its stored scope.
    ///
    /// Under axum's `nest`, the worker's `Uri` has the whole path, and the client's lacks the prefix. So read
    /// `OriginalUri` or `MatchedPath`, and not `Uri` or `NestedPath`. Under actix-web, `ConnectionInfo` gives
    /// the worker a made-up host, so take the host from an extension that [`restore`](Self::restore) adds. If
    /// the handler needs the client's address from `ConnectInfo`, let a layer put it into a header, and name
    /// that with `store_header`.
    #[must_use]
    pub fn store_requests(self) -> Self {
        self.set(|settings| settings.stores_requests = true)
    }

    /// Stores one more header with the request, for the worker's run. Unlike with
    /// [`fingerprint_header`](Self::fingerprint_header), a retry may have another value, as with the
    /// shopper's address.
    ///
    /// The worker's run gets the first request's value, and a retry's run that of the retry. If a keyed call
    /// has to be the same each time, keep the value with [`Operation::record`](idem_core::Operation::record).
    /// `Host`, credentials and names like secrets are never stored.
    #[must_use]
    pub fn store_header(self, name: HeaderName) -> Self {
        self.set(|settings| settings.stored_headers.push(name))
    }

    /// Like [`store_requests`](Self::store_requests), under the name `route` in place of the method and the
    /// pattern of the path. [`Worker::route`](idem_core::worker::Worker::route) needs a name if two
    /// handlers on one table of keys have the same method and path.
    ///
    /// An invalid `route` is a configuration error: 500, and nothing runs.
    ///
    /// A route also needs a name if its router reports no pattern or another one. That is so for a fallback
    /// handler, the root of a nested service, [`layer`](Self::layer) outside a nested service, and a resource
    /// of actix-web with several paths. By its changelog, actix-web before 4.14 may also report another
    /// pattern that fits the path, such as `/orders/{id}` for `/orders/batch`.
    #[must_use]
    pub fn completable(self, route: impl Into<String>) -> Self {
        self.store_requests().set(|settings| settings.completable = Some(route.into()))
    }

    /// Sets how a worker rebuilds the extensions that layers further out add to a request, such as the
    /// account of the caller. Only the scope is known, because credentials are never stored. After
    /// [`for_account`](Self::for_account), the extensions have the account already.
    ///
    /// ```
    /// # use idem_http::Idempotency;
    /// # #[derive(Clone)] struct Account(String);
    /// # fn set(idem: Idempotency) -> Idempotency {
    /// idem.store_requests().restore(|scope, extensions| {
    ///     extensions.insert(Account(scope.as_str().to_owned()));
    /// })
    /// # }
    /// ```
    #[must_use]
    pub fn restore(self, extensions: impl Fn(&Scope, &mut Extensions) + Send + Sync + 'static) -> Self {
        self.set(|settings| settings.restore = Some(Arc::new(extensions)))
    }
}
