//! The amount of data that was read.

use crate::inspect::account::Account;
use crate::inspect::verification::series::Summary;

/// The fields of [`Account`] with the same names.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub batches: u64,
    pub records: u64,
    pub bytes: u64,
    pub foreign_batches: u64,
    pub foreign_records: u64,
    pub foreign_duplicates: u64,
}

impl Summary for Totals {
    fn merge(&mut self, other: &Self) {
        self.batches += other.batches;
        self.records += other.records;
        self.bytes += other.bytes;
        self.foreign_batches += other.foreign_batches;
        self.foreign_records += other.foreign_records;
        self.foreign_duplicates += other.foreign_duplicates;
    }
}

impl Totals {
    pub(super) fn account(self) -> Account {
        Account {
            batches: self.batches,
            records: self.records,
            bytes: self.bytes,
            foreign_batches: self.foreign_batches,
            foreign_records: self.foreign_records,
            foreign_duplicates: self.foreign_duplicates,
            ..Account::default()
        }
    }
}
