//! The folder of a release: the data that it wrote, and snapshots of what it did with them. A snapshot that
//! needs no such data is a list that all releases share.

use std::{
    collections::BTreeSet,
    env,
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use idem_test_support::{Database, postgres};
use sqlx::AssertSqlSafe;

/// Moves every time, so that the dump is as old as when it was taken.
const REJUVENATE: &str = "DO $$ DECLARE age interval; t record; BEGIN
    SELECT extract(epoch FROM now() - at) * interval '1 second' INTO STRICT age FROM dumped;
    FOR t IN SELECT table_name AS name, string_agg(format('%1$I = %1$I + $1', column_name), ', ') AS moves
        FROM information_schema.columns
        WHERE table_schema = 'public' AND data_type = 'timestamp with time zone' GROUP BY 1
    LOOP EXECUTE format('UPDATE %I SET %s', t.name, t.moves) USING age; END LOOP;
END $$";

/// No release has dropped a line of these snapshots, so a release's folder has only the lines that it has added.
const GROWING: [&str; 5] =
    ["json.txt", "delayed.txt", "sqlite-delayed.txt", "long_delay.txt", "sqlite-long_delay.txt"];

pub(crate) fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().find(|folder| folder.join("test.sh").exists()).unwrap()
}

fn releases() -> PathBuf {
    repository().join("tests/compat/releases")
}

/// The version that `tests/compat/add` is recording.
fn new_version() -> Option<String> {
    env::var("IDEM_ADD_RELEASE").ok()
}

/// Observations, each a line `name => value`.
#[derive(Default)]
pub(crate) struct Snapshot(BTreeSet<String>);

impl Snapshot {
    pub(crate) fn add(&mut self, name: impl Display, value: impl Display) {
        self.0.insert(format!("{name} => {value}"));
    }

    /// Compares with a list that all releases share. A new release adds its lines, and cannot remove one.
    pub(crate) fn compare_with_shared(&self, file: &str) {
        let path = releases().join(file);
        self.assert_has_lines(&lines_of(&path), &path);
        if new_version().is_some() {
            self.write(&path);
        }
    }

    fn write(&self, path: &Path) {
        fs::write(path, self.0.iter().flat_map(|line| [line, "\n"]).collect::<String>()).unwrap();
    }

    /// Every recorded line is still observed. New lines are additions, and pass.
    fn assert_has_lines(&self, released: &BTreeSet<String>, path: &Path) {
        let Self(now) = self;
        assert!(!released.is_empty(), "{} is empty", path.display());
        let describe = |line: &String| {
            let name = line.split_inclusive(" => ").next().unwrap();
            let other = now.iter().find(|line| line.starts_with(name));
            format!("released: {line}\n     now: {}", other.map_or("missing", String::as_str))
        };
        let broken: Vec<_> = released.difference(now).map(describe).collect();
        assert!(
            broken.is_empty(),
            "this breaks a release; see docs/upgrading.md\n{}\n{}",
            path.display(),
            broken.join("\n")
        );
    }
}

fn lines_of(path: &Path) -> BTreeSet<String> {
    fs::read_to_string(path).unwrap().lines().map(str::to_owned).collect()
}

pub(crate) struct Release {
    pub(crate) folder: PathBuf,
    /// `tests/compat/add` is recording this release.
    pub(crate) is_new: bool,
}

impl Release {
    /// Every release, or only the one that is being recorded.
    pub(crate) fn all() -> Vec<Self> {
        if let Some(version) = new_version() {
            return vec![Self { folder: releases().join(version), is_new: true }];
        }
        Self::recorded()
    }

    fn recorded() -> Vec<Self> {
        let paths = fs::read_dir(releases()).unwrap().map(|entry| entry.unwrap().path());
        let all: Vec<_> =
            paths.filter(|path| path.is_dir()).map(|folder| Self { folder, is_new: false }).collect();
        assert!(!all.is_empty());
        all
    }

    fn version(&self) -> &str {
        self.folder.file_name().unwrap().to_str().unwrap()
    }

    /// Whether this is the release `first` or a later one.
    pub(crate) fn is_at_least(&self, first: &str) -> bool {
        let numbers = |version: &str| version.split('.').map(|it| it.parse().unwrap()).collect::<Vec<u32>>();
        numbers(self.version()) >= numbers(first)
    }

    /// A new database with the tables and rows of this release, not migrated.
    pub(crate) async fn restore(&self) -> Database {
        let database = postgres().database().await;
        let dump = fs::read_to_string(self.folder.join("postgres.sql")).unwrap();
        sqlx::raw_sql(AssertSqlSafe(dump + REJUVENATE)).execute(&database.pool(1).await).await.unwrap();
        database
    }

    /// Compares with a snapshot of this release. A new release writes it first.
    pub(crate) fn compare(&self, file: &str, now: &Snapshot) {
        let path = self.folder.join(file);
        let is_growing = GROWING.contains(&file);
        let mut released = if is_growing { self.earlier_lines(file) } else { BTreeSet::new() };
        if self.is_new && !path.exists() && !now.0.is_subset(&released) {
            Snapshot(&now.0 - &released).write(&path);
        }
        if path.exists() || !is_growing {
            released.extend(lines_of(&path));
        }
        now.assert_has_lines(&released, &path);
    }

    fn earlier_lines(&self, file: &str) -> BTreeSet<String> {
        let earlier = Self::recorded().into_iter().filter(|it| !it.is_at_least(self.version()));
        let paths = earlier.map(|it| it.folder.join(file)).filter(|path| path.exists());
        paths.flat_map(|path| lines_of(&path)).collect()
    }
}
