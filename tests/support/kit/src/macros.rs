//! Turns generic functions into tests. The compiler reports a function that no list names as unused.

/// Makes the tests `NAME::on_sqlite` and `NAME::on_postgres` of each `async fn NAME<S: TestStore>()` in the list.
///
/// Attributes before a name, such as `#[ignore]`, go to both tests.
#[cfg(feature = "postgres")]
#[macro_export]
macro_rules! on_both {
    ($($(#[$attribute:meta])* $name:ident $(,)?)+) => {$(
        mod $name {
            $crate::__test!($(#[$attribute])* on_sqlite: $name on SqliteStore);
            $crate::__test!($(#[$attribute])* on_postgres: $name on PostgresStore);
        }
    )+};
}

/// The half of `on_both!` that needs no server.
#[macro_export]
macro_rules! on_sqlite {
    ($($(#[$attribute:meta])* $name:ident $(,)?)+) => {$(
        mod $name {
            $crate::__test!($(#[$attribute])* on_sqlite: $name on SqliteStore);
        }
    )+};
}

/// The other half of `on_both!`.
#[cfg(feature = "postgres")]
#[macro_export]
macro_rules! on_postgres {
    ($($(#[$attribute:meta])* $name:ident $(,)?)+) => {$(
        mod $name {
            $crate::__test!($(#[$attribute])* on_postgres: $name on PostgresStore);
        }
    )+};
}

/// One test of the macros above.
#[macro_export]
macro_rules! __test {
    ($(#[$attribute:meta])* $test:ident: $name:ident on $store:ident) => {
        $(#[$attribute])*
        #[tokio::test]
        async fn $test() {
            super::$name::<$crate::$store>().await;
        }
    };
}
