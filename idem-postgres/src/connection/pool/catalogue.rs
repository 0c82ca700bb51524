//! Chooses the text of each statement, for the store's schema and for local or distributed tables.

use std::sync::Arc;

use super::Sessions;
use crate::sql::{Catalogue, Form, Sql, Statement};

impl Sessions {
    /// The same connections, for the tables in this schema.
    pub(crate) fn settled(self, schema: &str, catalogue: Catalogue) -> Self {
        self.citus().settle(schema);
        Self(self.0, Arc::new(catalogue))
    }

    pub(crate) fn catalogue(&self) -> &Catalogue {
        &self.1
    }

    /// Ask it for each statement, since the tables can be distributed under a running process.
    pub(crate) fn form(&self) -> Form {
        if self.citus().is_distributed() { Form::Citus } else { Form::Local }
    }

    pub(crate) fn sql(&self, statement: Statement) -> &Sql {
        self.catalogue().sql(statement, self.form())
    }
}
