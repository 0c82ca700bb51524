//! The guide's commands for the reports of Stripe and Adyen, on made-up rows under the real columns.

use std::{fs, path::Path, time::Duration};

use idem::{BoxError, Effect, Engine, Fault, Job, Operation, SqliteStore};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use super::{block, daily_audit::PAGE, paste};
use crate::World;

const STRIPE: &str = include_str!("../../../../examples/stacks/src/stripe.rs");
const STRIPE_SERVICE: &str = include_str!("../../../../examples/stacks/src/services/axum_stripe.rs");

const BALANCE: &str = "\
balance_transaction_id,created_utc,currency,gross,fee,net,reporting_category,source_id,description,payment_intent_id
txn_01,2026-12-01 09:00:00,eur,\"1,250.00\",18.75,\"1,231.25\",charge,ch_1,\"Order 1, express\",pi_paid
txn_02,2026-12-01 09:01:00,eur,-2.00,0.00,-2.00,refund,re_today,,pi_paid
txn_03,2026-12-01 09:02:00,eur,-3.00,0.00,-3.00,refund,re_later,,pi_older
txn_04,2026-12-01 09:03:00,eur,-5.00,15.00,-20.00,dispute,du_1,,pi_disputed
txn_05,2026-12-01 09:04:00,eur,5.00,0.00,5.00,dispute_reversal,du_2,,pi_won
txn_06,2026-12-01 09:05:00,eur,5.00,0.35,4.65,charge,py_1,,pi_debit
txn_07,2026-12-01 09:06:00,eur,-5.00,0.00,-5.00,charge_failure,pyr_1,,pi_returned
txn_08,2026-12-01 09:07:00,eur,8.00,0.30,7.70,charge,ch_2,,pi_partial
txn_09,2026-12-01 09:07:00,eur,-3.00,0.00,-3.00,partial_capture_reversal,re_rest,,pi_partial
txn_10,2026-12-01 09:08:00,eur,4.00,0.00,4.00,refund_failure,re_failed,,pi_older
txn_11,2026-12-01 09:09:00,eur,-0.70,0.00,-0.70,fee,,Billing,
";
const STRIPE_BOOKS: &str = "
    INSERT INTO payments (id, cents) VALUES ('pi_paid', 125000), ('pi_older', 900), ('pi_disputed', 500),
        ('pi_won', 500), ('pi_debit', 500), ('pi_returned', 500), ('pi_partial', 500);
    INSERT INTO refunds (id, cents) VALUES ('re_today', 200), ('re_later', 300), ('re_failed', 400);
    INSERT INTO statuses SELECT id, CASE WHEN id IN ('pi_returned', 're_failed') THEN 'failed'
        WHEN id = 'pi_debit' THEN 'pending' ELSE 'succeeded' END
        FROM (SELECT id FROM payments UNION SELECT id FROM refunds) AS objects;
    INSERT INTO chargebacks VALUES ('pi_disputed', 500), ('pi_won', 500), ('pi_won', -500)";
const STRIPE_LOSSES: &str = "
    UPDATE statuses SET status = 'succeeded';
    UPDATE payments SET cents = 800 WHERE id = 'pi_partial';
    DELETE FROM chargebacks WHERE payment = 'pi_disputed' OR cents < 0;
    DELETE FROM refunds WHERE id = 're_today';
    DELETE FROM payments WHERE id = 'pi_paid'";

const SETTLEMENT: &str = "\
Company Account,Merchant Account,Psp Reference,Type,Modification Reference,Gross Currency,Gross Debit (GC),\
Gross Credit (GC),Net Currency,Net Debit (NC),Net Credit (NC)
Shop,ShopEU,PAID000000000001,Settled,CAPT000000000001,JPY,,2600,EUR,,15.10
Shop,ShopEU,OLDER00000000002,Refunded,REFUND0000000001,EUR,2.00,,EUR,2.00,
Shop,ShopEU,BACK000000000003,Settled,CAPT000000000003,EUR,0.00,5.00,EUR,,4.88
Shop,ShopEU,BACK000000000003,Chargeback,CHBK000000000003,EUR,5.00,0.00,EUR,12.50,
Shop,ShopEU,WON0000000000004,ChargebackReversed,CHBK000000000004,EUR,,5.00,EUR,,5.00
Shop,ShopEU,SECOND0000000005,SecondChargeback,CHBK000000000005,EUR,5.00,,EUR,12.50,
Shop,ShopEU,FAILED0000000006,CaptureFailed,CAPT000000000006,EUR,5.00,,EUR,5.00,
Shop,ShopEU,NEVER00000000007,SettledReversed,CAPT000000000007,EUR,5.00,,EUR,5.00,
Shop,ShopEU,OLDER00000000002,Refunded,REFUND0000000002,EUR,1.00,,EUR,1.00,
Shop,ShopEU,OLDER00000000002,RefundedReversed,REFUND0000000002,EUR,,1.00,EUR,,1.00
Shop,ShopEU,OLDER00000000002,RefundFailed,REFUND0000000003,EUR,,1.00,EUR,,1.00
Shop,ShopEU,OLDER00000000002,RefundNotCleared,REFUND0000000004,EUR,,1.00,EUR,,1.00
Shop,ShopEU,,Fee,Transaction Fees December 2026,,,,EUR,11.20,
Shop,ShopEU,,MerchantPayout,\"TX1XT batch 4, ShopEU\",,,,EUR,830.00,
";

/// Runs the command below a heading, and returns the id and the cause of each finding and open payment.
async fn findings(folder: &Path, before: &str, heading: &str) -> Vec<String> {
    let said = paste(folder, &format!("{before}\n{} --json", block(PAGE, heading, "sh").trim_end())).await;
    let audit: Value = serde_json::from_str(&said.text).unwrap_or_else(|_| panic!("no JSON: {said:?}"));
    let list = |name| audit.get(name).and_then(Value::as_array).expect("a list");
    assert_eq!(said.code, if list("findings").is_empty() { 0 } else { 5 });
    let words = |it: &Value| {
        ["id", "cause"].map(|name| it.get(name).and_then(Value::as_str).expect("text")).join(" ")
    };
    list("findings").iter().chain(list("open")).map(words).collect()
}

fn stripe_effect(constant: &str) -> &'static str {
    let (_, rest) = STRIPE.split_once(&format!("const {constant}:")).expect("the constant");
    rest.split('"').nth(1).expect("its name")
}

/// Leaves the records of a payment whose confirmation has lost its reply, and of a refund.
async fn call_stripe(engine: &Engine) {
    let keyed = Effect::keyed(Duration::from_hours(20));
    let exists = |id: &str| json!({ "Exists": { "id": id, "status": "succeeded" } });
    let pay = Job::new(engine, "pay", async move |mut op: Operation, (): ()| {
        op.effect(stripe_effect("CREATE"), Effect::repeatable(), async |_| Ok(exists("pi_paid"))).await?;
        let lost = async |_| Err::<(), _>(Fault::unknown("timeout"));
        Ok::<_, BoxError>(op.effect(stripe_effect("CONFIRM"), keyed, lost).await?)
    });
    assert!(pay.run("order-1", ()).await.is_err());
    let refund = Job::new(engine, "refund", async move |mut op: Operation, (): ()| {
        Ok::<_, BoxError>(op.effect(stripe_effect("REFUND"), keyed, async |_| Ok(exists("re_today"))).await?)
    });
    refund.run("refund-1", ()).await.expect("it runs");
}

#[tokio::test]
async fn the_commands_for_stripe_pass_right_books_and_find_each_loss() {
    let world = World::new().await;
    let folder = world.folder.path();
    let sql =
        async |sql: &str| sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(&world.pool).await.unwrap();
    let (_, tables) = STRIPE_SERVICE.split_once("const TABLES").unwrap();
    for statements in [tables.split('"').nth(1).unwrap(), block(PAGE, "The script", "sql"), STRIPE_BOOKS] {
        sql(statements).await;
    }
    call_stripe(&Engine::new(world.store.clone())).await;
    fs::write(folder.join("balance.csv"), BALANCE).unwrap();
    let programs = sqlx::query_scalar("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
    let programs: String = programs.fetch_one(&world.pool).await.unwrap();
    let before = format!("export DATABASE_URL='{}' PATH='{programs}':$PATH", world.database.url());
    let findings = async |heading| findings(folder, &before, heading).await;
    assert_eq!([findings("Stripe").await, findings("Refunds at Stripe").await].concat(), [""; 0]);

    sql(STRIPE_LOSSES).await;
    assert_eq!(
        findings("Stripe").await,
        [
            "pi_disputed undone",
            "pi_won other_amount",
            "pi_returned undone",
            "pi_partial other_amount",
            "pi_paid in_progress"
        ]
    );
    assert_eq!(findings("Refunds at Stripe").await, ["re_today succeeded", "re_failed undone"]);
}

#[tokio::test]
async fn the_commands_for_adyen_pass_right_books_and_find_each_reversal() {
    let folder = tempfile::tempdir().unwrap();
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await.unwrap();
    store.migrate().await.unwrap();
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
    let findings = async |heading| findings(folder.path(), "", heading).await;
    let paid = "PAID000000000001,2600,JPY\nOLDER00000000002,9.00,EUR\nWON0000000000004,5.00,EUR\n";
    let refunded = "REFUND0000000001,2.00,EUR\n";
    write("settlement.csv", SETTLEMENT);
    write("paid.csv", paid);
    write("refunded.csv", refunded);
    assert_eq!([findings("Adyen").await, findings("Refunds at Adyen").await].concat(), [""; 0]);

    let payments = ["BACK000000000003", "SECOND0000000005", "FAILED0000000006", "NEVER00000000007"];
    let refunds = ["REFUND0000000002", "REFUND0000000003", "REFUND0000000004"];
    write("paid.csv", &format!("{paid}{}", payments.map(|id| format!("{id},5.00,EUR\n")).concat()));
    write("refunded.csv", &format!("{refunded}{}", refunds.map(|id| format!("{id},1.00,EUR\n")).concat()));
    assert_eq!(findings("Adyen").await, payments.map(|id| format!("{id} undone")));
    assert_eq!(findings("Refunds at Adyen").await, refunds.map(|id| format!("{id} undone")));
}
