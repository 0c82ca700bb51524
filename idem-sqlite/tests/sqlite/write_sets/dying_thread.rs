//! sqlx panics on the connection's thread for the parameter `$0`. A command that is queued while that thread
//! unwinds never gets a reply.

use std::time::Duration;

use idem_core::error::ErrorKind::RolledBack;
use tokio::time::timeout;

use super::{SOUND, assert_whole, members, together};
use crate::rig::{Rig, slow_unwinding};

#[expect(clippy::future_not_send, reason = "the span has to stay entered on this thread")]
async fn fails_alone(sql: &str) {
    let rig = Rig::new().await;
    let members = members(&rig.store, &[SOUND, sql, SOUND]).await;
    let _unwinding = slow_unwinding();
    let ends = timeout(Duration::from_mins(2), together(members)).await;
    assert_eq!(ends, Ok(vec![Ok(()), Err(RolledBack), Ok(())]));
    assert_whole(&rig, 2).await;
}

#[tokio::test]
async fn a_panic_in_a_group_frees_the_write_lock() {
    fails_alone("DELETE FROM orders WHERE id = $0").await;
}

#[tokio::test]
async fn a_panic_after_the_first_statement_of_a_text_frees_the_write_lock() {
    fails_alone("DELETE FROM orders; DELETE FROM orders WHERE id = $0").await;
}
