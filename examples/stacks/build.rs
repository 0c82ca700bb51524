//! Generates the service of `shop.proto` without protoc. Its messages are in `src/services/tonic_postgres.rs`.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    apply_guide();
    let method = Method::builder().name("charge").route_name("Charge").codec_path("tonic_prost::ProstCodec");
    let method = method.input_type("super::Order").output_type("super::Receipt").build();
    let service = Service::builder().name("Shop").package("shop").method(method).build();
    Builder::new().build_client(false).compile(&[service]);
}

/// Writes both sides of the diff in the rustdoc of `idem::actix`, which `tests/stacks/guide.rs` compiles.
fn apply_guide() {
    println!("cargo::rerun-if-changed=../../idem-http/src/actix.md");
    let guide = include_str!("../../idem-http/src/actix.md");
    let diff = guide.split("```").find_map(|block| block.strip_prefix("diff")).expect("a diff");
    for (side, other) in [("before", '+'), ("after", '-')] {
        let lines = diff.lines().filter(|line| !line.starts_with(other) && *line != "+mod adapter;");
        let code: Vec<_> = lines.filter_map(|line| line.get(1..)).collect();
        std::fs::write(format!("{}/{side}.rs", std::env::var("OUT_DIR").unwrap()), code.join("\n")).unwrap();
    }
}
