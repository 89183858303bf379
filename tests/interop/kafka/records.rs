//! Records that name their writer and number, and a check that each arrived once and in order.

use std::collections::BTreeMap;

use crate::kafka::peers::Consumed;

/// The text of record `number` of a writer.
pub fn text(writer: &str, number: u64) -> String {
    format!("{writer} {number} the quick brown fox jumps over the lazy dog")
}

/// The partitions and numbers of each writer's records in offset order, without loss reports.
pub struct Arrived {
    by_writer: BTreeMap<String, Vec<(u32, u64)>>,
}

impl Arrived {
    pub fn new(consumed: &[Consumed]) -> Self {
        let mut by_writer: BTreeMap<String, Vec<(u32, u64)>> = BTreeMap::new();
        for record in consumed {
            let value = std::str::from_utf8(&record.value).unwrap();
            if value.starts_with(crate::support::LOSS_REPORT) {
                continue;
            }
            let mut words = value.split(' ');
            let (writer, number) = (words.next().unwrap(), words.next().unwrap());
            let number = number.parse().unwrap();
            assert_eq!(value, text(writer, number), "changed on the way");
            by_writer.entry(writer.to_owned()).or_default().push((record.partition, number));
        }
        Self { by_writer }
    }

    /// Checks that the records form a gapless range that includes all below `accepted`, without
    /// duplicates and in order within each partition.
    pub fn check(&self, writer: &str, accepted: u64) {
        if let Some(violation) = self.violation(writer, accepted) {
            panic!("{violation}");
        }
    }

    /// Like [`Arrived::check`], but returns the failure.
    pub fn violation(&self, writer: &str, accepted: u64) -> Option<String> {
        let none = Vec::new();
        let arrived = self.by_writer.get(writer).unwrap_or(&none);
        let mut last_of: BTreeMap<u32, u64> = BTreeMap::new();
        for (partition, number) in arrived {
            if let Some(last) = last_of.insert(*partition, *number)
                && last >= *number
            {
                let copies = arrived.iter().filter(|(_, other)| other == number).count();
                let place = format!("behind {last} in partition {partition}");
                return Some(format!("{writer}: {number} {place}; copies: {copies}"));
            }
        }
        let mut numbers: Vec<u64> = arrived.iter().map(|(_, number)| *number).collect();
        numbers.sort_unstable();
        let count = numbers.len();
        numbers.dedup();
        let last = numbers.last().copied();
        if numbers.len() < count {
            return Some(format!("{writer}: {} duplicates", count - numbers.len()));
        }
        if (count as u64) < accepted {
            return Some(format!("{writer}: {count} arrived of {accepted} accepted"));
        }
        last.filter(|last| last + 1 != count as u64)
            .map(|last| format!("{writer}: {last} arrived, but only {count} in all"))
    }

    /// Returns a writer's record numbers and any failure other than a gap.
    pub fn numbers(&self, writer: &str) -> (Option<String>, Vec<u64>) {
        let none = Vec::new();
        let arrived = self.by_writer.get(writer).unwrap_or(&none);
        let mut numbers: Vec<u64> = arrived.iter().map(|(_, number)| *number).collect();
        numbers.sort_unstable();
        let disorder = self.violation(writer, 0);
        (disorder.filter(|violation| violation.contains(" behind ")), numbers)
    }

    /// Returns the total number of records.
    pub fn count(&self) -> u64 {
        self.by_writer.values().map(|arrived| arrived.len() as u64).sum()
    }
}
