//! Chooses the text of each statement, for the store's schema and for local or distributed tables.

use std::sync::Arc;

use super::Connections;
use crate::sql::{Catalogue, Form, Sql, Statement};

impl Connections {
    /// Returns the same connections, with the statements for the tables in this schema.
    pub(crate) fn with_schema(self, schema: &str, catalogue: Catalogue) -> Self {
        self.citus().set_schema(schema);
        Self(self.0, Arc::new(catalogue))
    }

    pub(crate) fn catalogue(&self) -> &Catalogue {
        &self.1
    }

    /// Returns whether statements take their local form or the form for Citus. Call it for each statement,
    /// since the tables can be distributed under a running process.
    pub(crate) fn form(&self) -> Form {
        if self.citus().is_distributed() { Form::Citus } else { Form::Local }
    }

    pub(crate) fn sql(&self, statement: Statement) -> &Sql {
        self.catalogue().sql(statement, self.form())
    }
}
