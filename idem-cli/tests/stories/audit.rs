//! `idem audit`. The guide's script is run in `procedures/daily_audit.rs`.

mod files;
mod losses;
mod records;
mod shop;
