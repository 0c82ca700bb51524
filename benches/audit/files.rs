//! An accounting report with four wide rows for each payment, and books that lack the first payment.

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    path::Path,
};

use uuid::Uuid;

const EXPORT: &str = "export.csv";
const BOOKS: &str = "booked.csv";
/// The cells that the audit does not need. With them, a row has about 200 bytes.
const OTHER_CELLS: &str = "Shop,ShopEU,visa,2026-12-01 09:00:00,CET,EUR,24.61,0.04,0.01,0.07,,,visaclassic,Ecommerce,NL,,,order,1,EUR,,,,web,card";

fn create(folder: &Path, name: &str) -> BufWriter<File> {
    BufWriter::new(File::create(folder.join(name)).expect("a file"))
}

pub(crate) fn write_export(folder: &Path, payments: u32) {
    let mut file = create(folder, EXPORT);
    let other_names: Vec<_> = (1..=OTHER_CELLS.split(',').count()).map(|at| format!("other {at}")).collect();
    writeln!(file, "id,key,type,amount,currency,{}", other_names.join(",")).expect("a header");
    for number in 0..payments {
        let key = Uuid::new_v4();
        for stage in ["Received", "Authorised", "SentForSettle", "Settled"] {
            writeln!(file, "ch_{number},{key},{stage},\"1,024.99\",EUR,{OTHER_CELLS}").expect("a row");
        }
    }
    file.flush().expect("the export");
}

pub(crate) fn write_books(folder: &Path, lines: u32) {
    let mut file = create(folder, BOOKS);
    for number in 1..=lines {
        writeln!(file, "ch_{number},1024.99,eur").expect("a line");
    }
    file.flush().expect("the books");
}

/// The arguments of `idem`, in the folder of the files.
pub(crate) fn arguments() -> Vec<&'static str> {
    let flags = "--id-column id --key-column key --where type=Settled --journal --amount-column amount \
        --currency-column currency --effect charge --json";
    ["audit", EXPORT, "--booked", BOOKS].into_iter().chain(flags.split(' ')).collect()
}
