//! The alert rules and the dashboard name metrics that exist, and each alert has its runbook.

const RULES: &str = include_str!("../../src/alerts.yml");
const DASHBOARD: &str = include_str!("../../src/dashboard.json");
const RUNBOOKS: &str = include_str!("../../../docs/guides/alerts.md");
const METRICS: &str = include_str!("../../../docs/reference/metrics.md");

#[test]
fn every_metric_of_a_rule_or_a_panel_is_documented() {
    let is_part = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let words = RULES.split(|it| !is_part(it)).chain(DASHBOARD.split(|it| !is_part(it)));
    let used: Vec<_> = words.filter(|word| word.starts_with("idem_")).collect();
    assert!(used.len() > 15, "{used:?}");
    for metric in used {
        assert!(METRICS.contains(&format!("`{metric}`")), "{metric} is unknown");
    }
}

#[test]
fn every_alert_has_a_runbook() {
    let alerts: Vec<_> = RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() >= 8, "{alerts:?}");
    for alert in alerts {
        assert!(RUNBOOKS.contains(&format!("# `{alert}`\n")), "{alert} has no section");
        let link = format!("docs/guides/alerts.md#{}\n", alert.to_lowercase());
        assert!(RULES.contains(&link), "{alert} has no link");
    }
}

#[test]
fn the_panel_of_the_worker_has_the_query_that_promtool_tests() {
    let dashboard: serde_json::Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let panel = panels.iter().find(|it| it["title"] == "Settled by the worker").unwrap();
    let query = panel["targets"][0]["expr"].as_str().unwrap().replace("$__rate_interval", "5m");
    assert!(include_str!("../../../tests/verification/alerts.yml").contains(&query), "{query}");
}
