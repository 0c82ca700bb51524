//! The provider's export of the demo's charges, and the books of its shop, with a few losses.

use std::{fmt::Write as _, io::Cursor};

use idem_console::Desk;
use idem_core::{BoxError, admin::Filter, store::State};

use super::{AuditFile, AuditFiles, AuditFlags};

impl AuditFiles {
    /// Makes the files up from the records of the [`Demo`](idem_console::Demo).
    pub(crate) async fn of_demo(desk: &Desk) -> Result<Self, BoxError> {
        let mut filter = Filter::default();
        filter.route = Some("POST /charges".to_owned());
        filter.limit = 1000;
        let records = desk.store().list_records(&filter).await?.records;
        let mut export = "id,status,key\n".to_owned();
        let mut booked = String::new();
        for record in records.iter().rev() {
            let Some(number) = record.id.key().as_str().strip_prefix("order-") else { continue };
            let key = record.provider_key("charge").hex();
            let id = format!("ch_{number}");
            let status = match &record.state {
                State::Completed { response, .. } => Some(response.status()),
                State::InProgress | State::Failed { .. } => None,
            };
            match (number, status) {
                // The row of the first was never written, and the reply of the second was lost.
                ("2205" | "1041", _) => writeln!(export, "{id},succeeded,{key}")?,
                // These are the stories of the incident, which share one id.
                _ if number.starts_with('1') => {}
                (_, Some(201)) => {
                    writeln!(export, "{id},succeeded,{key}")?;
                    writeln!(booked, "{id}")?;
                }
                (_, Some(402)) => writeln!(export, "{id},failed,{key}")?,
                _ => {}
            }
            if number == "2301" {
                // A proxy has sent the call again.
                writeln!(export, "ch_9301,succeeded,{key}")?;
            }
        }
        // Somebody has charged by hand, and somebody has booked a decline.
        export.push_str("ch_9400,succeeded,\n");
        booked.push_str("ch_2112\n");
        let flags = AuditFlags {
            id_column: "id".to_owned(),
            key_column: Some("key".to_owned()),
            paid: vec![("status".to_owned(), "succeeded".to_owned())],
            effects: vec!["charge".to_owned()],
            ..AuditFlags::default()
        };
        let file = |text: String| AuditFile::of(Cursor::new(text));
        Ok(Self { export: file(export), booked: file(booked), accepted: None, expected: None, flags })
    }
}
