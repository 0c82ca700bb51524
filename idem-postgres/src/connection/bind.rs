//! The values of a statement, for sqlx or as text for any other driver.

use std::fmt::Write as _;

use sqlx::{Encode, Postgres, Type, TypeInfo as _};
use uuid::Uuid;

use super::Bound;

/// A statement that takes its values in order.
pub(crate) trait Bind {
    fn bind<'t, T: Encode<'t, Postgres> + Type<Postgres> + ToText>(self, value: T) -> Self;
}

impl Bind for Bound<'_> {
    fn bind<'t, T: Encode<'t, Postgres> + Type<Postgres> + ToText>(self, value: T) -> Self {
        Self::bind(self, value)
    }
}

/// A statement that takes only texts and returns at most one, so that an adapter has to know no types.
pub(crate) struct TextQuery<'q> {
    sql: &'q str,
    types: Vec<String>,
    pub(super) values: Vec<Option<String>>,
}

impl Bind for TextQuery<'_> {
    fn bind<'t, T: Encode<'t, Postgres> + Type<Postgres> + ToText>(mut self, value: T) -> Self {
        self.types.push(T::type_info().name().to_owned());
        self.values.push(value.to_text());
        self
    }
}

impl<'q> TextQuery<'q> {
    /// If the statement returns a row, its own `SELECT` is the first one at the start of a line.
    pub(crate) fn of(sql: &'q str) -> Self {
        Self { sql, types: Vec::new(), values: Vec::new() }
    }

    /// Casts each parameter to its type, and turns the row into a JSON object.
    pub(super) fn sql(&self) -> String {
        let mut pieces = self.sql.trim_start().split('$');
        let mut sql = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (number, rest) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
            // The name of a schema may have a dollar sign.
            let is_quoted = sql.matches('"').count() % 2 == 1;
            match number.parse().ok().and_then(|number: usize| self.types.get(number.checked_sub(1)?)) {
                Some(name) if !is_quoted => sql.extend(["($", number, "::text::", name, ")", rest]),
                _ => sql.extend(["$", piece]),
            }
        }
        if sql.starts_with("INSERT") {
            return sql;
        }
        // A WITH that writes has to stay at the top.
        let (with, select) = sql.split_at(sql.find("\nSELECT").unwrap_or(0));
        format!("{with}\nSELECT to_json(answer.*)::text AS value FROM ({select}) answer")
    }
}

/// A value in the input syntax of its type. `None` is NULL.
pub(crate) trait ToText {
    fn to_text(&self) -> Option<String>;
}

macro_rules! displayed {
    ($($type:ty),*) => {$(
        impl ToText for $type {
            fn to_text(&self) -> Option<String> {
                Some(self.to_string())
            }
        }
    )*};
}

displayed!(str, String, i16, i64, Uuid);

impl ToText for [u8] {
    fn to_text(&self) -> Option<String> {
        let mut text = String::with_capacity(2 + 2 * self.len());
        text.push_str("\\x");
        for byte in self {
            let _infallible = write!(text, "{byte:02x}");
        }
        Some(text)
    }
}

impl ToText for Vec<u8> {
    fn to_text(&self) -> Option<String> {
        self.as_slice().to_text()
    }
}

impl<T: ToText> ToText for Vec<T> {
    fn to_text(&self) -> Option<String> {
        let quoted = |text: String| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let items: Vec<_> = self.iter().map(|it| it.to_text().map_or("NULL".into(), quoted)).collect();
        Some(format!("{{{}}}", items.join(",")))
    }
}

impl<T: ToText> ToText for Option<T> {
    fn to_text(&self) -> Option<String> {
        self.as_ref()?.to_text()
    }
}

impl<T: ToText + ?Sized> ToText for &T {
    fn to_text(&self) -> Option<String> {
        T::to_text(self)
    }
}
