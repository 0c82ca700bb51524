//! An operation ends once, by value, and only the library can create the proof of its end.

use idem::{Error, Operation, StoredResponse, engine::Completed};

pub(crate) async fn ends_once(op: Operation) -> Result<Completed, Error> {
    let done = op.complete(StoredResponse::new(201, "charged")?).await?;
    #[cfg(misuse)]
    op.complete(StoredResponse::new(201, "charged")?).await?; //~ E0382
    Ok(done)
}

pub(crate) async fn is_over_after_its_end(op: Operation) -> Result<Completed, Error> {
    let fence = op.fence();
    let done = op.complete(StoredResponse::json(201, &fence.token)?).await?;
    #[cfg(misuse)]
    op.lost().await; //~ E0382
    Ok(done)
}

pub(crate) async fn has_one_owner(op: Operation) -> Result<Completed, Error> {
    #[cfg(misuse)]
    let other = op.clone(); //~ E0599
    op.complete(StoredResponse::new(201, "charged")?).await
}

#[cfg(forgery)]
pub(crate) fn forges_its_end() -> Completed {
    Completed { _private: () } //~ E0451
}
