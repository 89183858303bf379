//! The `logdrive.origin` record header, which says which client on which host logged a batch.
//!
//! It directly follows an identity header, and applies to the records that this one numbers. Its
//! value is the client's `name`, a space and the host name. A `name` has no spaces.

use crate::batch::identity::identity;
use crate::batch::reader::RecordView;

/// The name of the record header.
pub const ORIGIN_NAME: &[u8] = b"logdrive.origin";

/// The value of a `logdrive.origin` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin<'a>(pub &'a [u8]);

impl<'a> Origin<'a> {
    /// Returns the header value for the client `name` on `host`.
    pub fn encode(name: &str, host: &str) -> String {
        format!("{name} {host}")
    }

    /// Returns the origin that `record` states, which must have an identity header.
    pub fn of(record: &RecordView<'a>) -> Option<Self> {
        identity(record)?;
        let (name, value) = record.headers().nth(1)?;
        value.filter(|_| name == ORIGIN_NAME).map(Self)
    }

    /// Returns the client's `name`.
    pub fn name(self) -> &'a [u8] {
        self.0.split(|byte| *byte == b' ').next().unwrap_or_default()
    }

    /// Returns the host name, which is empty if the client could not find it out.
    pub fn host(self) -> &'a [u8] {
        self.0.get(self.name().len() + 1..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, Header, Record, RecordIter, split};
    use crate::primitives::ids::{BatchIdentity, InstanceId};

    #[test]
    fn each_part_of_a_split_batch_has_the_origin_once() {
        let mut builder = Builder::default();
        builder.set_origin(Some(Origin::encode("shop", "web1").as_bytes().into()));
        for _ in 0..4 {
            let headers = std::iter::empty();
            builder.push(&Record { timestamp_ms: 0, key: None, value: None, headers });
        }
        let instance = InstanceId([1; 16]);
        let identity = BatchIdentity { instance, batch: 0, first_record: 0, record_count: 4 };
        let mut body = Vec::new();
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
        for half in split(&sealed.header, &body, &mut Compressor::none()).unwrap().unwrap() {
            let header = Header::decode(&half.sealed.header).unwrap();
            let records: Vec<_> = RecordIter::new(&header, &half.body).flatten().collect();
            assert!(records.iter().map(|record| record.headers().count()).eq([2, 0]));
            let origin = Origin::of(&records[0]).unwrap();
            assert_eq!(origin.0, b"shop web1");
            assert_eq!([origin.name(), origin.host()], [b"shop", b"web1"]);
        }
    }
}
