//! What idem adds to the build of a service: `cargo bench -p idem-benches --bench build`.
//!
//! It generates services with idem and their plain twins, and takes the CPU time that cargo needs for the service's
//! own crate, with its link. The dependencies are built before that. Arguments select cases, as in `-- axum-40`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod project;
mod service;

use std::env;

use figures::Spread;
use project::Project;
use service::{Framework, Service};

struct Case {
    name: &'static str,
    framework: Framework,
    routes: usize,
    /// A profile of the generated manifest.
    profile: &'static str,
}

const CASES: [Case; 5] = [
    Case { name: "axum-1", framework: Framework::Axum, routes: 1, profile: "dev" },
    Case { name: "axum-10", framework: Framework::Axum, routes: 10, profile: "dev" },
    Case { name: "axum-40", framework: Framework::Axum, routes: 40, profile: "dev" },
    Case { name: "actix-10", framework: Framework::Actix, routes: 10, profile: "dev" },
    Case { name: "axum-10-lines", framework: Framework::Axum, routes: 10, profile: "lines" },
];

enum Plan {
    Rounds(usize),
    /// Only checks that the services compile.
    Tiny,
}

fn main() {
    figures::run("build", Plan::Rounds(3), Plan::Tiny, async |plan| match plan {
        Plan::Rounds(rounds) => measure(rounds),
        Plan::Tiny => check(),
    });
}

fn twins(framework: Framework, routes: usize) -> [Service; 2] {
    [false, true].map(|has_idem| Service { framework, routes, has_idem })
}

fn check() {
    let project = Project::create();
    // Four routes have a step and a job.
    for service in [twins(Framework::Axum, 4), twins(Framework::Actix, 4)].as_flattened() {
        project.check(&service.source(0));
    }
}

fn measure(rounds: usize) {
    let selected: Vec<String> = env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let is_known = |word: &String| CASES.iter().any(|case| case.name == word);
    assert!(selected.iter().all(is_known), "the cases are {:?}", CASES.map(|case| case.name));
    let project = Project::create();
    println!("CPU seconds, medians of {rounds} rounds, and the range of the ratios");
    println!("{:14} {:12} {:>6} {:>6}  ratio", "case", "build", "plain", "idem");
    for case in CASES.iter().filter(|case| selected.is_empty() || selected.iter().any(|it| it == case.name)) {
        project.build("fn main() {}", case.profile);
        let mut first = [Vec::new(), Vec::new()];
        let mut edit = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            for ((service, first), edit) in
                twins(case.framework, case.routes).iter().zip(&mut first).zip(&mut edit)
            {
                project.forget_last_build(case.profile);
                first.push(project.build(&service.source(0), case.profile));
                edit.push(project.build(&service.source(1), case.profile));
            }
        }
        report(case, "first", first);
        report(case, "after an edit", edit);
    }
}

fn report(case: &Case, build: &str, [plain, idem]: [Vec<f64>; 2]) {
    let Spread { low, median, high } = Spread::of_ratios(&idem, &plain);
    let plain = Spread::of(plain).median;
    let idem = Spread::of(idem).median;
    println!("{:14} {build:13}{plain:6.1} {idem:6.1}  {median:.2} ({low:.2} to {high:.2})", case.name);
}
