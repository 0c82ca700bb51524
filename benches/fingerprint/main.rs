//! What the fingerprint of a body costs, compared with parsing JSON of that size:
//! `cargo bench -p idem-benches --bench fingerprint`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

use std::hint::black_box;

use figures::Spread;
use idem::Fingerprint;
use serde_json::Value;
use tokio::time::Instant;

const SIZES: [usize; 5] = [200, 2 << 10, 20 << 10, 200 << 10, 1 << 20];
/// The bytes that one round reads.
const VOLUME: u32 = 4 << 20;

fn main() {
    figures::run("fingerprint", 15, 1, async |rounds| {
        println!("the time of a fingerprint, divided by that of parsing JSON of its size into a `Value`");
        println!("{:>9} {:>12} {:>8} {:>8} {:>10}", "bytes", "parse in µs", "JSON", "form", "multipart");
        for size in SIZES {
            let json = json(size);
            let bodies = [
                ("application/json", json.clone()),
                ("application/x-www-form-urlencoded", form(size)),
                ("multipart/form-data; boundary=cut", multipart(size)),
            ];
            let (mut parses, mut times) = (Vec::new(), [Vec::new(), Vec::new(), Vec::new()]);
            for _ in 0..rounds {
                parses.push(micros(&json, |body| serde_json::from_slice::<Value>(body).expect("JSON")));
                for ((kind, body), times) in bodies.iter().zip(&mut times) {
                    times.push(micros(body, |body| {
                        Fingerprint::of("http").content(Some(kind), body).finish()
                    }));
                }
            }
            let [json, form, multipart] = times.map(|times| Spread::of_ratios(&times, &parses).median);
            let parse = Spread::of(parses).median;
            println!("{size:>9} {parse:>12.1} {json:>8.2} {form:>8.2} {multipart:>10.2}");
        }
    });
}

/// Returns the time of one call.
fn micros<T>(body: &str, read: impl Fn(&[u8]) -> T) -> f64 {
    let (times, began) = (VOLUME / u32::try_from(body.len()).expect("a size"), Instant::now());
    for _ in 0..times {
        black_box(read(black_box(body.as_bytes())));
    }
    began.elapsed().as_secs_f64() * 1e6 / f64::from(times)
}

/// Joins the items of an order, and fills the rest of `size` with its note.
fn order(size: usize, start: &str, item: fn(usize) -> String, note: &str, end: &str) -> String {
    let mut body = start.to_owned();
    for item in (0..).map(item) {
        if body.len() + item.len() + note.len() + end.len() > size {
            break;
        }
        body += &item;
    }
    body += note;
    format!("{body}{}{end}", "x".repeat(size - body.len() - end.len()))
}

fn json(size: usize) -> String {
    let item =
        |n| format!(r#"{{"sku":"A-{n}","quantity":{},"price":{}.5,"name":"Blue mug"}},"#, n % 7, n % 90);
    order(size, r#"{"items":["#, item, r#"null],"currency":"EUR","note":""#, r#""}"#)
}

fn form(size: usize) -> String {
    let item = |n| format!("items[{n}][sku]=A-{n}&items[{n}][quantity]={}&items[{n}][name]=Blue+mug&", n % 7);
    order(size, "", item, "currency=EUR&note=", "")
}

fn multipart(size: usize) -> String {
    let item = |n| format!("A-{n},{},Blue mug\r\n", n % 7);
    let start = "--cut\r\nContent-Disposition: form-data; name=\"items\"\r\n\r\n";
    order(size, start, item, "", "\r\n--cut--\r\n")
}
