//! Runs the cases with every journal, and with wrong journals that the cases have to reject.

#![expect(clippy::expect_used, reason = "a test's helpers fail like the test itself")]

mod connections;
mod exposure;
mod files;
mod memory;

use std::{panic::catch_unwind, sync::Arc};

use async_trait::async_trait;
use idem_client::{
    Journal, PostgresJournal, SqliteJournal,
    conformance::{Harness, names, run},
};
use idem_test_support::{Database, postgres};
use tempfile::TempDir;

use memory::{Defect, Memory};

fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

mod sqlite {
    use super::*;

    struct InSqlite(TempDir);

    #[async_trait]
    impl Harness for InSqlite {
        async fn start() -> Self {
            Self(folder())
        }

        async fn open(&self) -> Arc<dyn Journal> {
            Arc::new(SqliteJournal::open(self.0.path().join("intents.db")).await.expect("it opens"))
        }
    }

    idem_client::journal_suite!(InSqlite);
}

mod in_postgres {
    use super::*;

    struct InPostgres(Database);

    #[async_trait]
    impl Harness for InPostgres {
        async fn start() -> Self {
            Self(postgres().database().await)
        }

        async fn open(&self) -> Arc<dyn Journal> {
            Arc::new(PostgresJournal::open(self.0.pool(4).await).await.expect("it opens"))
        }
    }

    idem_client::journal_suite!(InPostgres);
}

mod in_memory {
    use super::*;

    idem_client::journal_suite!(Memory);
}

/// A case that never fails proves nothing. So each rule has a journal that breaks it, and the case of that rule has to fail.
#[test]
fn each_wrong_journal_fails_the_case_of_its_rule() {
    let mut noticed: Vec<&str> = Vec::new();
    for (defect, case) in Defect::ALL {
        // The case passes without the flaw, so only the defect can make it fail.
        run::<Memory>(case);
        memory::DEFECT.with(|it| it.set(Some(defect)));
        let failed = catch_unwind(|| run::<Memory>(case)).is_err();
        memory::DEFECT.with(|it| it.set(None));
        assert!(failed, "{case} does not notice {defect:?}");
        noticed.push(case);
    }
    let unguarded: Vec<_> = names().filter(|name| !noticed.contains(name)).collect();
    assert!(unguarded.is_empty(), "no wrong journal for {unguarded:?}");
}
