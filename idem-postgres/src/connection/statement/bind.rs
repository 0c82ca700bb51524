//! The values of a statement, for sqlx or as text for any other driver.

use sqlx::{Encode, Postgres, Type, postgres::PgArguments, query::Query};
use uuid::Uuid;

/// A statement with its values.
pub(crate) type Bound<'q> = Query<'q, Postgres, PgArguments>;

/// One value of each row, to bind as an array.
pub(crate) fn column<'q, R, T>(rows: &'q [R], value: impl Fn(&'q R) -> T) -> Vec<T> {
    rows.iter().map(value).collect()
}

/// A statement that takes its values in order.
pub(crate) trait Bind {
    fn bind<'t, T: Encode<'t, Postgres> + Type<Postgres> + ToText>(self, value: T) -> Self;
}

impl Bind for Bound<'_> {
    fn bind<'t, T: Encode<'t, Postgres> + Type<Postgres> + ToText>(self, value: T) -> Self {
        Self::bind(self, value)
    }
}

/// The values for another driver. The statement casts them to their types.
#[derive(Default)]
pub(crate) struct Texts(pub(crate) Vec<Option<String>>);

impl Bind for Texts {
    fn bind<'t, T: Encode<'t, Postgres> + Type<Postgres> + ToText>(mut self, value: T) -> Self {
        self.0.push(value.to_text());
        self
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
        Some(format!("\\x{}", hex::encode(self)))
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
