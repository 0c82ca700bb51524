//! What a typed response, `give_up_after` and `store_extension` add to a handler that makes one call and returns its order.

use std::time::Duration;

use actix_web::{HttpResponse, web};
use axum::{Json, body::Bytes, http::StatusCode, routing::post};
use figures::take_turns;
use idem::{Effect, Operation, Problem, Reply, StoredResponse, engine::EffectName};
use serde::{Deserialize, Serialize};

use crate::{Member, Plan, Routing, Way, actix, on_axum, print};

/// Orders of about 200 bytes, 2 KB and 200 KB.
const ITEMS: [usize; 3] = [5, 50, 5000];

const ON_AXUM: [Way<Routing>; 5] = [
    Way {
        name: "stored",
        route: |idem| post(idem.clone().never_finished().resumable(stored::<false>)),
        keys: u64::MAX,
    },
    Way { name: "typed", route: |idem| post(idem.clone().never_finished().resumable(typed)), keys: u64::MAX },
    Way {
        name: "gives up",
        route: |idem| post(idem.clone().never_finished().resumable(stored::<true>)),
        keys: u64::MAX,
    },
    Way {
        name: "+ its request",
        route: |idem| post(idem.clone().store_requests().resumable(stored::<false>)),
        keys: u64::MAX,
    },
    Way {
        name: "+ its member",
        route: |idem| {
            post(idem.clone().store_requests().store_extension::<Member>().resumable(stored::<false>))
        },
        keys: u64::MAX,
    },
];

const ON_ACTIX: [Way<actix::Routing>; 4] = [
    Way { name: "stored", route: |idem| web::post().to(idem.resumable(on_actix::<false>)), keys: u64::MAX },
    Way { name: "gives up", route: |idem| web::post().to(idem.resumable(on_actix::<true>)), keys: u64::MAX },
    Way {
        name: "+ its request",
        route: |idem| web::post().to(storing(idem).resumable(on_actix::<false>)),
        keys: u64::MAX,
    },
    Way {
        name: "+ its member",
        route: |idem| web::post().to(storing(idem).store_extension::<Member>().resumable(on_actix::<false>)),
        keys: u64::MAX,
    },
];

fn storing(idem: &idem::actix::Idempotency) -> idem::actix::Idempotency {
    idem.clone().settings(idem::Idempotency::store_requests)
}

#[derive(Serialize, Deserialize)]
struct Item {
    sku: String,
    cents: u64,
    count: u32,
}

pub(crate) async fn measure(plan: &Plan) {
    println!("\nmicroseconds more than a charge that completes with a `StoredResponse`");
    for items in ITEMS {
        let item = |number| Item { sku: format!("book-{number:04}"), cents: 1250, count: 1 };
        let body = Bytes::from(serde_json::to_vec(&(0..items).map(item).collect::<Vec<_>>()).expect("JSON"));
        let requests = (plan.requests / (5 + items / 50)).max(1);
        let rates =
            take_turns(plan.rounds, &ON_AXUM, async |way| on_axum(way, body.clone(), requests, 1).await)
                .await;
        print(&format!("axum, {} bytes", body.len()), &ON_AXUM, &rates);
        let requests = u32::try_from(requests).expect("a small number");
        let rates =
            take_turns(plan.rounds, &ON_ACTIX, async |way| actix::rate(way, body.clone(), requests).await)
                .await;
        print(&format!("actix-web, {} bytes", body.len()), &ON_ACTIX, &rates);
    }
}

async fn pay(op: &mut Operation, gives_up: bool) -> Result<Option<String>, Problem> {
    let name = EffectName::from("charge");
    let name = if gives_up { name.give_up_after(Duration::from_mins(5), &None::<String>) } else { name };
    let keyed = Effect::keyed(Duration::from_hours(6));
    Ok(op.effect(name, keyed, async |key| Ok(Some(format!("ch_{key}")))).await?)
}

async fn stored<const GIVES_UP: bool>(
    mut op: Operation,
    Json(order): Json<Vec<Item>>,
) -> Result<Reply, Problem> {
    pay(&mut op, GIVES_UP).await?;
    Ok(op.complete(StoredResponse::json(201, &order)?).await?.into())
}

async fn typed(mut op: Operation, Json(order): Json<Vec<Item>>) -> Result<Reply<Json<Vec<Item>>>, Problem> {
    pay(&mut op, false).await?;
    Ok(op.complete((StatusCode::CREATED, Json(order))).await?)
}

async fn on_actix<const GIVES_UP: bool>(
    op: Operation,
    order: web::Json<Vec<Item>>,
) -> actix_web::Result<HttpResponse> {
    Ok(stored::<GIVES_UP>(op, Json(order.into_inner())).await?.into())
}
