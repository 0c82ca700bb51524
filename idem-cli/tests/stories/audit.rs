//! `idem audit`. The guide's script is run in `procedures/daily_audit.rs`.

mod amounts;
mod files;
mod large;
mod losses;
mod records;
mod reversals;
mod shop;
mod wrong_exports;
