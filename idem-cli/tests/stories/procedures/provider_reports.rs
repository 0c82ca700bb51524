//! The example scripts for the reports of Stripe and Adyen, on made-up rows under the real columns.

use std::{fs, path::Path, time::Duration};

use idem::{BoxError, Effect, Engine, Fault, Job, Operation, SqliteStore};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use super::{block, daily_audit::PAGE, paste, version};
use crate::{Said, World};

const JUDGE: &str = include_str!("../../../../examples/audit/judge.sh");
const STRIPE_SCRIPT: &str = include_str!("../../../../examples/audit/stripe.sh");
const ADYEN_SCRIPT: &str = include_str!("../../../../examples/audit/adyen.sh");
const STRIPE: &str = include_str!("../../../../examples/stacks/src/stripe.rs");
const STRIPE_SERVICE: &str = include_str!("../../../../examples/stacks/src/services/axum_stripe.rs");

const BALANCE: &str = "\
balance_transaction_id,created_utc,currency,gross,fee,net,reporting_category,source_id,description,payment_intent_id
txn_01,2026-12-01 09:00:00,eur,\"1,250.00\",18.75,\"1,231.25\",charge,ch_1,\"Order 1, express\",pi_3paid
txn_02,2026-12-01 09:01:00,eur,-2.00,0.00,-2.00,refund,re_3today,,pi_3paid
txn_03,2026-12-01 09:02:00,eur,-3.00,0.00,-3.00,refund,re_3later,,pi_3older
txn_04,2026-12-01 09:03:00,eur,-5.00,15.00,-20.00,dispute,du_1,,pi_3disputed
txn_05,2026-12-01 09:04:00,eur,5.00,0.00,5.00,dispute_reversal,du_2,,pi_3won
txn_06,2026-12-01 09:05:00,eur,5.00,0.35,4.65,charge,py_1,,pi_3debit
txn_07,2026-12-01 09:06:00,eur,-5.00,0.00,-5.00,charge_failure,pyr_1,,pi_3returned
txn_08,2026-12-01 09:07:00,eur,8.00,0.30,7.70,charge,ch_2,,pi_3partial
txn_09,2026-12-01 09:07:00,eur,-3.00,0.00,-3.00,partial_capture_reversal,re_3rest,,pi_3partial
txn_10,2026-12-01 09:08:00,eur,4.00,0.00,4.00,refund_failure,re_3failed,,pi_3older
txn_11,2026-12-01 09:09:00,eur,-0.70,0.00,-0.70,fee,,Billing,
";
const STRIPE_BOOKS: &str = "
    INSERT INTO payments (id, cents) VALUES ('pi_3paid', 125000), ('pi_3older', 900), ('pi_3disputed', 500),
        ('pi_3won', 500), ('pi_3debit', 500), ('pi_3returned', 500), ('pi_3partial', 500);
    INSERT INTO refunds (id, cents) VALUES ('re_3today', 200), ('re_3later', 300), ('re_3failed', 400);
    INSERT INTO statuses SELECT id, CASE WHEN id IN ('pi_3returned', 're_3failed') THEN 'failed'
        WHEN id = 'pi_3debit' THEN 'pending' ELSE 'succeeded' END
        FROM (SELECT id FROM payments UNION SELECT id FROM refunds) AS objects;
    INSERT INTO chargebacks VALUES ('pi_3disputed', 500), ('pi_3won', 500), ('pi_3won', -500);
    UPDATE statuses SET charged_at = '2026-12-01 09:00Z' WHERE id IN ('pi_3paid', 'pi_3partial');
    -- One sale is in the next day's report, and one was charged a day before its booking.
    INSERT INTO payments (id, cents) VALUES ('pi_3midnight', 100), ('pi_3late', 100);
    INSERT INTO statuses (id, status, charged_at)
        VALUES ('pi_3midnight', 'succeeded', '2026-12-01 23:59:59Z'), ('pi_3late', 'succeeded', '2026-11-30 12:00Z')";
const STRIPE_LOSSES: &str = "
    UPDATE statuses SET status = 'succeeded';
    UPDATE payments SET cents = 800 WHERE id = 'pi_3partial';
    DELETE FROM chargebacks WHERE payment = 'pi_3disputed' OR cents < 0;
    DELETE FROM refunds WHERE id = 're_3today';
    DELETE FROM payments WHERE id = 'pi_3paid'";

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

/// Saves a provider's script, and the program that it leaves to the user.
async fn install(folder: &Path, script: &str, (program, lines): (&str, &str)) {
    fs::write(folder.join("judge.sh"), JUDGE).expect("written");
    fs::write(folder.join("audit.sh"), script).expect("written");
    // A file that this process has open for writing could not be run.
    let save = format!("printf '#!/bin/sh\\n%s\\n' '{lines}' > {program} && chmod +x {program}");
    assert_eq!(paste(folder, &save).await.code, 0);
}

/// Returns the id and the cause of each finding and open payment in the last run's new file.
fn findings(folder: &Path, kind: &str) -> Vec<String> {
    let audit = fs::read(folder.join(format!("{kind}.json"))).expect("the result");
    let audit: Value = serde_json::from_slice(&audit).expect("JSON");
    let list = |name| audit.get(name).and_then(Value::as_array).expect("a list");
    let words = |it: &Value| {
        ["id", "cause"].map(|name| it.get(name).and_then(Value::as_str).expect("text")).join(" ")
    };
    list("findings").iter().chain(list("open")).map(words).collect()
}

/// The header of a report, and its rows that have this text.
fn rows_with(report: &str, text: &str) -> String {
    let lines = report.split_inclusive('\n').enumerate();
    lines.filter(|(at, line)| *at == 0 || line.contains(text)).map(|(_, line)| line).collect()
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
        op.effect(stripe_effect("CREATE"), Effect::repeatable(), async |_| Ok(exists("pi_3paid"))).await?;
        let lost = async |_| Err::<(), _>(Fault::unknown("timeout"));
        Ok::<_, BoxError>(op.effect(stripe_effect("CONFIRM"), keyed, lost).await?)
    });
    assert!(pay.run("order-1", ()).await.is_err());
    let refund = Job::new(engine, "refund", async move |mut op: Operation, (): ()| {
        Ok::<_, BoxError>(op.effect(stripe_effect("REFUND"), keyed, async |_| Ok(exists("re_3today"))).await?)
    });
    refund.run("refund-1", ()).await.expect("it runs");
}

struct StripeShop {
    world: World,
    environment: String,
}

impl StripeShop {
    async fn open() -> Self {
        let world = World::new().await;
        let programs = sqlx::query_scalar("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
        let programs: String = programs.fetch_one(&world.pool).await.expect("the folder of psql");
        let environment = format!("export DATABASE_URL='{}' PATH='{programs}':$PATH", world.database.url());
        let shop = Self { world, environment };
        let (_, rest) = STRIPE_SERVICE.split_once("const TABLES").expect("the constant");
        let tables = rest.split('"').nth(1).expect("its text");
        for statements in [tables, block(PAGE, "The script", "sql"), STRIPE_BOOKS] {
            shop.sql(statements).await;
        }
        call_stripe(&Engine::new(shop.world.store.clone())).await;
        install(shop.folder(), STRIPE_SCRIPT, ("fetch-report", "cat at-stripe.csv")).await;
        shop
    }

    fn folder(&self) -> &Path {
        self.world.folder.path()
    }

    async fn sql(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(&self.world.pool).await.expect("it runs");
    }

    async fn paste(&self, line: &str) -> Said {
        paste(self.folder(), &format!("{}\n{line}", self.environment)).await
    }

    async fn audit(&self, day: &str, report: &str) -> Said {
        fs::write(self.folder().join("at-stripe.csv"), report).expect("written");
        self.paste(&format!("sh audit.sh {day}")).await
    }
}

#[tokio::test]
async fn the_script_for_stripe_passes_right_books_and_finds_each_loss() {
    let shop = StripeShop::open().await;
    let said = shop.audit("2026-12-01", BALANCE).await;
    assert_eq!(said.code, 0, "{said:?}");
    assert_eq!(["charges", "refunds"].map(|kind| findings(shop.folder(), kind)).concat(), [""; 0]);

    shop.sql("UPDATE payments SET cents = 800 WHERE id = 'pi_3partial'").await;
    assert_eq!(shop.audit("2026-12-01", BALANCE).await.code, 5, "the refunds' 0 must not replace it");

    shop.sql(STRIPE_LOSSES).await;
    assert_eq!(shop.audit("2026-12-01", BALANCE).await.code, 5);
    assert_eq!(
        findings(shop.folder(), "charges"),
        [
            "pi_3disputed undone",
            "pi_3won other_amount",
            "pi_3returned undone",
            "pi_3partial other_amount",
            "pi_3paid in_progress"
        ]
    );
    assert_eq!(findings(shop.folder(), "refunds"), ["re_3today succeeded", "re_3failed undone"]);
}

#[tokio::test]
async fn the_script_for_stripe_fails_if_it_has_not_looked() {
    let shop = StripeShop::open().await;
    let without_refunds: String = BALANCE.split_inclusive('\n').filter(|it| !it.contains("refund")).collect();
    let other_column =
        BALANCE.replace("source_id,description,payment_intent_id", "payment_intent_id,a,source_id");
    for (report, code) in [
        (without_refunds, 0),
        (rows_with(BALANCE, "no row"), 5),
        (rows_with(BALANCE, "pi_3debit"), 5),
        (other_column, 5),
        (BALANCE.replace("payment_intent_id", "intent"), 3),
        (BALANCE.replace(",charge,", ",payment,"), 5),
    ] {
        let said = shop.audit("2026-12-01", &report).await;
        assert_eq!(said.code, code, "{report}: {said:?}");
    }
    shop.sql("DROP TABLE chargebacks").await;
    let said = shop.audit("2026-12-01", BALANCE).await;
    assert!(said.code != 0 && said.text.is_empty() && said.error.contains("chargebacks"), "{said:?}");
}

#[tokio::test]
async fn an_open_payment_is_judged_again_without_the_rest_of_its_file() {
    let shop = StripeShop::open().await;
    let quiet_day = rows_with(BALANCE, "no row");
    shop.sql("DELETE FROM payments WHERE id = 'pi_3paid'").await;
    let said = shop.audit("2026-12-01", BALANCE).await;
    assert!(said.code == 0 && said.text.starts_with("open: pi_3paid"), "{said:?}");
    // The dispute is won, which contradicts its row in the old file.
    shop.sql("INSERT INTO chargebacks VALUES ('pi_3disputed', -500)").await;
    let said = shop.audit("2026-12-02", &quiet_day).await;
    assert_eq!(said.code, 0, "{said:?}");

    shop.world.elapse(10).await;
    let seen = shop.paste("idem show order-1").await;
    let said = shop.paste(&format!("idem answer {} 200 --body null --yes --why x", version(&seen))).await;
    assert_eq!(said.code, 0, "{said:?}");
    let said = shop.audit("2026-12-03", &quiet_day).await;
    assert!(
        said.code == 5 && said.text.contains("\"pi_3paid\"") && !said.text.contains("pi_3disputed"),
        "{said:?}"
    );
    assert_eq!(shop.audit("2026-12-04", &quiet_day).await.code, 5, "it is still not booked");
    shop.sql("INSERT INTO payments (id, cents) VALUES ('pi_3paid', 125000)").await;
    assert_eq!(shop.audit("2026-12-05", &quiet_day).await.code, 0);
}

#[tokio::test]
async fn an_empty_refetch_of_a_day_does_not_forget_its_open_payments() {
    let shop = StripeShop::open().await;
    let quiet_day = rows_with(BALANCE, "no row");
    shop.sql("DELETE FROM payments WHERE id = 'pi_3paid'").await;
    assert_eq!(shop.audit("2026-12-01", BALANCE).await.code, 0);
    assert_eq!(shop.audit("2026-12-01", &quiet_day).await.code, 5);
    shop.world.elapse(10).await;
    let seen = shop.paste("idem show order-1").await;
    shop.paste(&format!("idem answer {} 200 --body null --yes --why x", version(&seen))).await;
    let said = shop.audit("2026-12-02", &quiet_day).await;
    assert!(said.code == 5 && said.text.contains("\"pi_3paid\""), "{said:?}");
}

const PAID: &str = "PAID000000000001,2600,JPY\nOLDER00000000002,9.00,EUR\nWON0000000000004,5.00,EUR\n";
const REFUNDED: &str = "REFUND0000000001,2.00,EUR\n";

async fn adyen_shop() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    SqliteStore::connect(&url).await.expect("a store").migrate().await.expect("tables");
    install(folder.path(), ADYEN_SCRIPT, ("list-booked", "cat $1")).await;
    folder
}

async fn audit_batch(folder: &Path, report: &str, paid: &str, refunded: &str) -> Said {
    for (name, text) in [("settlement.csv", report), ("payments", paid), ("refunds", refunded)] {
        fs::write(folder.join(name), text).expect("written");
    }
    paste(folder, "sh audit.sh settlement.csv").await
}

#[tokio::test]
async fn the_script_for_adyen_finds_each_reversal_and_passes_right_books_once() {
    let shop = adyen_shop().await;
    let folder = shop.path();
    let payments = ["BACK000000000003", "SECOND0000000005", "FAILED0000000006", "NEVER00000000007"];
    let refunds = ["REFUND0000000002", "REFUND0000000003", "REFUND0000000004"];
    let paid = format!("{PAID}{}", payments.map(|id| format!("{id},5.00,EUR\n")).concat());
    let refunded = format!("{REFUNDED}{}", refunds.map(|id| format!("{id},1.00,EUR\n")).concat());
    assert_eq!(audit_batch(folder, SETTLEMENT, &paid, REFUNDED).await.code, 5);
    assert_eq!(findings(folder, "charges"), payments.map(|id| format!("{id} undone")));
    assert_eq!(audit_batch(folder, SETTLEMENT, PAID, &refunded).await.code, 5);
    assert_eq!(findings(folder, "refunds"), refunds.map(|id| format!("{id} undone")));

    let said = audit_batch(folder, SETTLEMENT, PAID, REFUNDED).await;
    assert_eq!(said.code, 0, "{said:?}");
    assert_eq!(["charges", "refunds"].map(|kind| findings(folder, kind)).concat(), [""; 0]);
    let said = audit_batch(folder, SETTLEMENT, PAID, REFUNDED).await;
    assert!(said.code == 5 && said.error.contains("passed before"), "{said:?}");
}

#[tokio::test]
async fn the_script_for_adyen_fails_if_it_has_not_looked() {
    let shop = adyen_shop().await;
    let folder = shop.path();
    let without_refunds = rows_with(SETTLEMENT, "PAID000000000001");
    let other_column = without_refunds
        .replace("Psp Reference,Type,Modification Reference", "Modification Reference,Type,Psp Reference");
    for (report, code) in [
        (rows_with(SETTLEMENT, "no row"), 5),
        (other_column, 5),
        (without_refunds.replace("Settled", "Paid"), 5),
        (without_refunds, 0),
    ] {
        let said = audit_batch(folder, &report, PAID, REFUNDED).await;
        assert_eq!(said.code, code, "{report}: {said:?}");
    }
    fs::write(folder.join("settlement.csv"), SETTLEMENT).unwrap();
    fs::remove_file(folder.join("refunds")).unwrap();
    let said = paste(folder, "sh audit.sh settlement.csv").await;
    assert!(said.code != 0 && said.text.is_empty(), "{said:?}");
}
