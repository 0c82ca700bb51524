//! A user's crate with cargo's default settings. It stays in the target folder, so its dependencies are built once.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

const MANIFEST: &str = r#"
[workspace]

[package]
name = "shop"
edition = "2024"

[dependencies]
idem-keys = { path = 'CHECKOUT', features = ["sqlite", "axum", "actix"] }
actix-web = { version = "4", default-features = false }
axum = "0.8"
serde = { version = "1", features = ["derive"] }
serde_json = "1"
sqlx = { version = "0.9", default-features = false }
tokio = { version = "1", features = ["full"] }

[profile.lines]
inherits = "dev"
debug = "line-tables-only"
"#;

pub(crate) struct Project(PathBuf);

impl Project {
    pub(crate) fn create() -> Self {
        let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the checkout");
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("shop");
        fs::create_dir_all(folder.join("src")).expect("a folder");
        let manifest = MANIFEST.replace("CHECKOUT", &checkout.to_string_lossy());
        fs::write(folder.join("Cargo.toml"), manifest).expect("a manifest");
        fs::copy(checkout.join("Cargo.lock"), folder.join("Cargo.lock")).expect("a lock file");
        Self(folder)
    }

    /// Deletes what incremental compilation knows of the service, so that the next build is a first one.
    pub(crate) fn forget_last_build(&self, profile: &str) {
        let built = self.0.join("target").join(if profile == "dev" { "debug" } else { profile });
        for entry in fs::read_dir(built.join("incremental")).expect("an incremental build") {
            let entry = entry.expect("an entry");
            if entry.file_name().to_string_lossy().starts_with("shop-") {
                fs::remove_dir_all(entry.path()).expect("it is deleted");
            }
        }
    }

    pub(crate) fn check(&self, source: &str) {
        self.cargo(source, &["check"]);
    }

    /// Returns the CPU seconds of cargo, the compiler and the linker.
    pub(crate) fn build(&self, source: &str, profile: &str) -> f64 {
        self.cargo(source, &["build", "--profile", profile])
    }

    fn cargo(&self, source: &str, arguments: &[&str]) -> f64 {
        fs::write(self.0.join("src/main.rs"), source).expect("a source file");
        let mut shell = Command::new("sh");
        shell.args(["-c", r#""$@" && times"#, "sh", env!("CARGO"), "--quiet"]).args(arguments);
        let overrides = ["CARGO_INCREMENTAL", "CARGO_PROFILE_", "CARGO_BUILD_", "CARGO_TARGET_DIR"];
        for (name, _) in env::vars_os() {
            if overrides.iter().any(|start| name.to_string_lossy().starts_with(start)) {
                shell.env_remove(name);
            }
        }
        let output = shell.current_dir(&self.0).env("LC_ALL", "C").stderr(Stdio::inherit()).output();
        let output = output.expect("a shell");
        assert!(output.status.success(), "the service does not compile");

        // The last line of `times` has the user and system time of the children, such as `1m2.5s 0m0.4s`.
        let times = String::from_utf8_lossy(&output.stdout);
        times.lines().last().expect("the times").split_whitespace().map(seconds).sum()
    }
}

fn seconds(time: &str) -> f64 {
    let (minutes, seconds) = time.trim_end_matches('s').split_once('m').expect("a time");
    let number = |text: &str| text.parse::<f64>().expect("a number");
    60.0 * number(minutes) + number(seconds)
}
