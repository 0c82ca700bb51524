//! The job that ships a paid order once.

use idem::prelude::*;

use super::{app::App, remote::KEYED};

/// Its key and its input are the id of an order.
pub(crate) const FULFIL: JobName<String> = JobName::new("fulfil");
pub(crate) const SHIP: EffectName<String> = EffectName::new("ship");

const SET_SHIPMENT: &str = "UPDATE orders SET shipment = $2 WHERE id = $1";

pub(crate) async fn fulfil(mut op: Operation, app: App, order: String) -> Result<(), BoxError> {
    let ship = async |key: ProviderKey| app.warehouse.ship(&key, &order).await;
    let shipment = op.effect(SHIP.reference(&order), KEYED, ship).await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query(SET_SHIPMENT).bind(&order).bind(shipment).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}
