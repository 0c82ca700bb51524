//! OpenAPI documents, and the extractor with which their generators accept a resumable handler.

use axum::{Json, body::Body};
use idem_core::{Effect, StoredResponse};
use idem_http::{OperationSlot, Problem, Reply};
use serde_json::{Value, json};

use crate::bench::{Bench, charge, charges, keyed, send, status};

fn document() -> Value {
    let responses = json!({ "201": { "description": "Charged" }, "409": { "description": "Sold out" } });
    json!({ "paths": { "/a/{id}": { "post": { "responses": responses }, "put": {} } } })
}

#[test]
fn a_document_gets_every_problem_and_keeps_its_own_words() {
    let (idem, mut api) = (Bench::new().idem(), document());
    idem.clone().required().describe(&mut api, "POST", "/a/{id}").unwrap();
    let once = api.clone();
    idem.clone().required().describe(&mut api, "post", "/a/{id}").unwrap();
    assert_eq!(api, once);
    idem.mismatch_status(status(400)).describe(&mut api, "put", "/a/{id}").unwrap();

    let text = api.to_string();
    for target in text.split("\"$ref\":\"#").skip(1) {
        assert!(api.pointer(target.split('"').next().unwrap()).is_some(), "{target}");
    }
    let names =
        include_str!("../../src/problem/rejection.rs").split("const fn ").find(|it| it.starts_with("name"));
    for name in names.unwrap().split('"').skip(1).step_by(2) {
        assert!(text.contains(&format!("`urn:idem:problem:{name}`")), "{name}");
    }
    let resolved = |it: &Value| api.pointer(&it["$ref"].as_str().unwrap()[1..]).unwrap();
    for (method, required, mismatch) in [("post", true, "422"), ("put", false, "400")] {
        let operation = &api["paths"]["/a/{id}"][method];
        assert_eq!(resolved(&operation["parameters"][0])["required"], required);
        assert!(resolved(&operation["responses"][mismatch]).to_string().contains("mismatch"));
    }
    let own = &api["paths"]["/a/{id}"]["post"]["responses"]["409"];
    assert_eq!(own["description"], "Sold out");
    assert!(own["content"]["application/problem+json"].is_object());
}

#[test]
fn a_document_without_the_operation_is_refused_unchanged() {
    for before in
        [document(), json!(null), json!({ "paths": [] }), json!({ "paths": { "/b": { "post": 1 } } })]
    {
        let mut api = before.clone();
        assert!(Bench::new().idem().describe(&mut api, "post", "/b").is_err());
        assert_eq!(api, before);
    }
}

async fn pay(op: OperationSlot, fails: bool) -> Result<Reply, Problem> {
    let mut op = op.take()?;
    op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?;
    if fails {
        Err(Problem::not_done())
    } else {
        Ok(op.complete(StoredResponse::new(201, "")?).await?.into())
    }
}

#[tokio::test(start_paused = true)]
async fn an_extractor_after_the_slot_cannot_refuse_after_an_effect() {
    let layer = Bench::new().idem().layer().resumable();
    let deploys = [
        (charges(|op| pay(op, true)), 503),
        (charges(|op, _: Json<u8>| pay(op, false)), 500),
        (charges(|op| pay(op, false)), 201),
    ];
    for (app, status) in deploys {
        assert_eq!(send(&app.layer(layer.clone()), keyed("k")).await.status, status);
    }
}

#[tokio::test(start_paused = true)]
async fn the_slot_needs_a_key_and_a_resumable_layer() {
    let (app, layer) = (charges(|op| pay(op, false)), Bench::new().idem().layer());
    assert_eq!(send(&app, keyed("k")).await.problem(), "misconfigured");
    assert_eq!(send(&app.clone().layer(layer.clone()), keyed("k")).await.problem(), "misconfigured");
    let unkeyed = charge().body(Body::empty()).unwrap();
    assert_eq!(send(&app.layer(layer.resumable()), unkeyed).await.problem(), "missing-key");
}

#[test]
fn references_and_ranges_of_the_document_count() {
    let key = json!({ "name": "idempotency-key", "in": "header" });
    let errors = json!({ "description": "Yours", "content": { "application/json": {} } });
    let own = json!([{ "$ref": "#/components/parameters/Alias" }]);
    let mut api = json!({
        "paths": {
            "/a": { "post": { "parameters": own, "responses": { "4XX": { "$ref": "#/components/responses/Own" } } } },
            "/b": { "parameters": own, "post": { "responses": { "default": errors } } },
            "/c": { "post": { "parameters": [{ "name": "idempotency-key", "in": "query" }] } },
        },
        "components": {
            "parameters": { "Alias": { "$ref": "#/components/parameters/Key" }, "Key": key },
            "responses": { "Own": errors },
        },
    });
    for (path, parameters, has_own) in
        [("/a", 1, [true, false]), ("/b", 0, [true, true]), ("/c", 2, [false, false])]
    {
        Bench::new().idem().describe(&mut api, "post", path).unwrap();
        let once = api.clone();
        Bench::new().idem().describe(&mut api, "post", path).unwrap();
        assert_eq!(api, once);
        let operation = &api["paths"][path]["post"];
        assert_eq!(operation["parameters"].as_array().unwrap().len(), parameters, "{path}");
        let has = |status: &str, media: &str| operation["responses"][status]["content"][media].is_object();
        assert_eq!(["422", "503"].map(|status| has(status, "application/json")), has_own, "{path}");
        assert_eq!(has("422", "application/problem+json"), has_own[0], "{path}");
    }
}
