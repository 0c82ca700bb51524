//! Names that users write in manifests, alerts and dashboards.

use std::{fs, path::Path, process::Command};

use serde_json::Value;

use crate::release::{Snapshot, repository};

#[test]
fn features_and_metrics_keep_their_names() {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]).current_dir(repository());
    let metadata: Value = serde_json::from_slice(&cargo.output().unwrap().stdout).unwrap();
    let mut seen = Snapshot::default();
    for package in metadata["packages"].as_array().unwrap().iter().filter(|it| it["publish"].is_null()) {
        let (name, features) = (package["name"].as_str().unwrap(), package["features"].as_object().unwrap());
        seen.add(format!("crate {name}"), "exists");
        for (feature, enabled) in features.iter().filter(|(feature, _)| !feature.starts_with("__")) {
            seen.add(format!("feature {name}/{feature}"), "exists");
            let mut enabled: Vec<_> = enabled.as_array().unwrap().iter().collect();
            while let Some(other) = enabled.pop().and_then(Value::as_str) {
                enabled.extend(features.get(other).and_then(Value::as_array).into_iter().flatten());
                if (features.contains_key(other) || other.starts_with("idem-")) && !other.contains("__") {
                    seen.add(format!("feature {name}/{feature} enables"), other);
                }
            }
        }
        metrics(&Path::new(package["manifest_path"].as_str().unwrap()).with_file_name("src"), &mut seen);
    }
    seen.compare_with_shared("names.txt");
}

/// Reads the calls of the macros, since many metrics appear only after a rare failure.
fn metrics(path: &Path, seen: &mut Snapshot) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            metrics(&entry.unwrap().path(), seen);
        }
    } else if path.extension().is_some_and(|it| it == "rs") {
        let source = fs::read_to_string(path).unwrap();
        let lines = source.lines().filter(|line| !line.trim_start().starts_with("//"));
        let code: String = lines.flat_map(str::split_whitespace).collect();
        for kind in ["counter", "gauge", "histogram"] {
            for call in code.split(&format!("{kind}!(\"")).skip(1) {
                let parts: Vec<_> = call.split(';').next().unwrap().split('"').collect();
                seen.add(format!("metric {}", parts[0]), kind);
                for pair in parts.windows(2).filter(|pair| pair[1].starts_with("=>")) {
                    seen.add(format!("metric {} label", parts[0]), pair[0]);
                }
            }
        }
    }
}
