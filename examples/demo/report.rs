//! The service's statistics, as a line of numbers that it can pass to the demo's main process.

use std::fmt;
use std::str::FromStr;

use logdrive::Snapshot;

use crate::receivers;

pub struct Report {
    /// Whether everything that dead processes have left is delivered.
    pub has_recovered: bool,
    /// The records that wait in the spool.
    pub backlog: u64,
    pub text_bytes: u64,
    pub compressed_bytes: u64,
    /// The records that each receiver has acknowledged.
    pub acknowledged: [u64; receivers::COUNT],
}

impl Report {
    /// The receivers are in the order of `url`.
    pub fn of(stats: &Snapshot, url: &str) -> Self {
        let mut acknowledged = [0; receivers::COUNT];
        for (records, address) in acknowledged.iter_mut().zip(receivers::addresses_in(url)) {
            let receiver = stats.sender.receivers.iter().find(|it| it.address == address);
            *records = receiver.map_or(0, |it| it.records);
        }

        Self {
            has_recovered: stats.sender.adoption_done && stats.sender.adopted_slots == 0,
            backlog: stats.sender.stored,
            text_bytes: stats.bytes_in,
            compressed_bytes: stats.bytes_sealed,
            acknowledged,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { has_recovered, backlog, text_bytes, compressed_bytes, acknowledged } = self;
        write!(out, "{} {backlog} {text_bytes} {compressed_bytes}", u64::from(*has_recovered))?;
        acknowledged.iter().try_for_each(|records| write!(out, " {records}"))
    }
}

impl FromStr for Report {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let numbers = Vec::from_iter(line.split(' ').map_while(|word| word.parse::<u64>().ok()));
        let Ok([has_recovered, backlog, text_bytes, compressed_bytes, acknowledged @ ..]) =
            <[u64; 4 + receivers::COUNT]>::try_from(numbers)
        else {
            return Err(format!("the service has answered {line:?}"));
        };

        let has_recovered = has_recovered != 0;
        Ok(Self { has_recovered, backlog, text_bytes, compressed_bytes, acknowledged })
    }
}
