//! Every text of the catalogue. `statements.sql` has them all, so that a review sees what a change of a rule
//! does.

use expect_test::expect_file;

use crate::{
    Settings,
    sql::{Catalogue, Form, Statement, functions},
};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/sql/tests/statements.sql");

const FORMS: [(&str, Form); 2] = [("", Form::Local), ("citus_", Form::Citus)];

/// Each text that sqlx sends, with its name.
pub(super) fn texts(settings: &Settings) -> Vec<(String, String)> {
    let (catalogue, mut texts) = (Catalogue::of(settings), Vec::new());
    for (prefix, form) in FORMS {
        for &statement in Statement::ALL {
            let (name, sql) = (format!("{prefix}{}", statement.name()), catalogue.sql(statement, form));
            if form == Form::Local || sql.text != catalogue.sql(statement, Form::Local).text {
                texts.push((name.clone(), sql.text.as_str().to_owned()));
            }
            texts
                .extend(sql.otherwise.iter().map(|it| (format!("{name} otherwise"), it.as_str().to_owned())));
        }
    }
    texts
}

#[test]
fn every_statement_is_as_it_was_reviewed() {
    use Statement as S;
    let settings = Settings::new().schema("public").expect("a name");
    let (catalogue, mut texts) = (Catalogue::of(&settings), texts(&settings));
    for statement in [
        S::Identity,
        S::Fence,
        S::Checkpoint,
        S::CheckpointParts,
        S::Complete,
        S::OutboxAdd,
        S::InboxOnce,
        S::RoleOfStore,
        S::RoleOfApplication,
    ] {
        for (prefix, form) in FORMS {
            let text = catalogue.for_other_driver(statement, form);
            if form == Form::Local || text != catalogue.for_other_driver(statement, Form::Local) {
                texts.push((format!("{prefix}{} as text", statement.name()), text.to_owned()));
            }
        }
    }
    // They are stored in the database, so a changed function needs a new name.
    texts.extend(functions(&settings).map(|(suffix, text)| (format!("citus function {suffix}"), text)));
    texts.sort();
    let entries: Vec<_> =
        texts.iter().map(|(name, text)| format!("-- {name}\n{}\n;\n", text.trim())).collect();
    expect_file![GOLDEN].assert_eq(&entries.join("\n"));
}

#[test]
fn each_statement_knows_whether_it_has_on_conflict() {
    let catalogue = Catalogue::of(&Settings::new());
    for &statement in Statement::ALL {
        for (_, form) in FORMS {
            let has_clause =
                catalogue.sql(statement, form).texts().any(|it| it.as_str().contains("ON CONFLICT"));
            assert_eq!(statement.has_on_conflict(), has_clause, "{statement:?} {form:?}");
        }
    }
}
