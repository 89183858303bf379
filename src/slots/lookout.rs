//! One look for many: of the processes that would find the same left slots, one looks in each
//! interval.
//!
//! Owns a file beside the rings whose time says when somebody looked last. Whoever finds it as it
//! was an interval ago looks. So a process that ends, is stopped or slow holds up no other. Where
//! there is no such file everybody looks.

use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use crate::common::checksum;
use crate::slots::Roots;
use crate::slots::files::LOOKED_PREFIX;

/// See the module's head.
pub(crate) struct Lookout {
    mark: PathBuf,
    /// When somebody had looked, at our last turn.
    seen: Option<SystemTime>,
}

impl Roots {
    /// For those that look in the same places and take the same slots.
    pub(crate) fn lookout(&self) -> Lookout {
        let key =
            checksum::crc32c(format!("{} {:?}", self.spool.display(), self.adopter).as_bytes());
        let mark = self.folder(&self.ring).join(format!("{LOOKED_PREFIX}{key:08x}"));
        Lookout { mark, seen: None }
    }
}

impl Lookout {
    /// Whether it is our turn: nobody has looked since the last call. To be called once in an
    /// interval.
    pub(crate) fn is_our_turn(&mut self) -> bool {
        let looked_at = self.looked_at();
        let is_news = looked_at.is_some() && looked_at != self.seen;
        self.seen = looked_at;
        !is_news
    }

    /// Lets the others skip their next turn.
    pub(crate) fn note(&mut self) {
        // Where it cannot be written others look too. Never empty, so that the file system notes a
        // change.
        let _everybody_looks = fs::write(&self.mark, "looked\n");
        self.seen = self.looked_at();
    }

    fn looked_at(&self) -> Option<SystemTime> {
        fs::metadata(&self.mark).and_then(|mark| mark.modified()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Turns of processes that come one after the other, an interval each.
    #[test]
    fn one_of_many_looks_and_when_it_is_gone_another_does() {
        let dir = tempfile::tempdir().unwrap();
        let roots = Roots::new(Some(dir.path()), None, "test");
        let _slot = roots.create().unwrap();
        let mut all: Vec<Lookout> = (0..5).map(|_| roots.lookout()).collect();
        let mut now = SystemTime::UNIX_EPOCH;
        let mut round = |all: &mut [Lookout]| -> Vec<bool> {
            let turn = |one: &mut Lookout| {
                let is_ours = one.is_our_turn();
                if is_ours {
                    one.note();
                    // The system's clock may stand still for so short a time.
                    now += std::time::Duration::from_secs(1);
                    fs::File::open(&one.mark).unwrap().set_modified(now).unwrap();
                    one.seen = one.looked_at();
                }
                is_ours
            };
            all.iter_mut().map(turn).collect()
        };
        assert_eq!(round(&mut all), [true, false, false, false, false]);
        assert_eq!(round(&mut all), [true, false, false, false, false]);
        all.remove(0);
        assert_eq!(round(&mut all), [true, false, false, false]);
        fs::remove_file(&all[0].mark).unwrap();
        assert_eq!(round(&mut all[..1]), [true]);
    }
}
