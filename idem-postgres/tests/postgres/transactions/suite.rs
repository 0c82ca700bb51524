//! Runs the suite for transactions that record a step or end an operation.

mod plays;

use std::{sync::Arc, time::Duration};

use idem_conformance::{Harness, async_trait};
use idem_core::admin::Admin;
use sqlx::PgPool;

use super::shop::Shop;

idem_conformance::transactions!(Shop);

#[async_trait]
impl Harness for Shop {
    async fn start() -> Self {
        Self::new().await
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.rig.another(4).await)
    }

    async fn elapse(&self, by: Duration) {
        self.rig.elapse(by).await;
    }
}

type Host = Shop;

impl Host {
    const TWISTS: bool = true;

    fn direct(&self) -> &PgPool {
        &self.rig.direct
    }
}
