//! The *level filters* of a process: for each client, the bytes that a disabled call loads.
//!
//! A process without background threads does not read its control file. So the level filters are in
//! a page that `logdrive level` can write, in the process and in all children that it has forked.
//! The command lowers a level filter, and the next call that passes it reads the control file.
//!
//! ```text
//! 0     the level table of the C library: for each client, a bit for each enabled severity
//! 1024  192 level filters of 16 bytes:
//!         0  the lowest severity that passes
//!         1  the lowest severity at which a discarded call checks for a change
//!         2  flags
//!         4  u16: the client's index in the level table, or 0
//!         8  u64: the address of the client's control file
//! ```
//!
//! `/proc/PID/maps` lists the page as `/memfd:logdrive-gates1-ADDRESS`, with the address of the
//! first level filter that needs the command.

use std::ffi::CStr;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering};

use once_cell::race::OnceBox;

use crate::record::site::label;
use crate::sys::memory::shared_page;
use crate::sys::memory::shared_page::{Page, Writer};

/// The number of entries in the level table of the C library.
pub const TABLE_ENTRIES: usize = 1024;
/// The start of the name of the page's file. The digit is the version of the layout.
pub const FILE_PREFIX: &str = "logdrive-gates1-";
const FILTER_BYTES: usize = 16;
const LOWEST_AT: usize = 0;
const CHECKED_FROM_AT: usize = 1;
const FLAGS_AT: usize = 2;
const TABLE_INDEX_AT: usize = 4;
const ADDRESS_AT: usize = 8;

/// The level filter belongs to a client.
const IN_USE: u8 = 1;
/// The client's levels disable some calls.
const DISABLES_CALLS: u8 = 2;
/// A logging framework discards calls before they reach the level filter.
const HAS_FRAMEWORK: u8 = 4;

type Bytes = [AtomicU8; FILTER_BYTES];

/// The level filters of clients that need no place in the page, or have found none. They are
/// reused, so there are only as many as such clients have existed at one time.
static PRIVATE: OnceBox<Private> = OnceBox::new();

#[derive(Default)]
struct Private {
    bytes: Bytes,
    next: OnceBox<Private>,
}

/// Identifies a control file in a way that is the same in every mount namespace. It is never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address(pub u64);

impl Address {
    /// Returns the address for the application `name` in the ring directory `root`, if that exists.
    pub fn of(root: &Path, name: &str) -> Option<Self> {
        let metadata = root.metadata().ok()?;
        let directory = label::mix(metadata.dev(), metadata.ino());
        Some(Self(label::hash(directory, name.as_bytes()) | 1))
    }
}

/// One client's level filter.
pub(crate) struct LevelFilter {
    bytes: &'static Bytes,
    is_in_page: bool,
}

impl LevelFilter {
    /// Creates a level filter that lets everything pass. Without an `address`, commands cannot
    /// reach it.
    pub(crate) fn new(address: Option<Address>) -> Self {
        match address.and_then(obtain_in_page) {
            Some(bytes) => Self { bytes, is_in_page: true },
            None => Self { bytes: obtain_private(), is_in_page: false },
        }
    }

    /// Returns the number of the lowest severity that passes. It is valid while the level filter
    /// exists.
    pub(crate) fn lowest(&self) -> &'static AtomicU8 {
        &self.bytes[LOWEST_AT]
    }

    /// Returns the number of the lowest severity at which a discarded call checks for a change.
    #[inline(always)]
    pub(crate) fn checked_from(&self) -> u8 {
        load(&self.bytes[CHECKED_FROM_AT])
    }

    /// Returns whether the level filter has these values, and so no command has lowered it.
    pub(crate) fn has(&self, lowest: u8, checked_from: u8) -> bool {
        load(self.lowest()) == lowest && self.checked_from() == checked_from
    }

    /// Sets the level filter. `disables_calls` says whether any call may be discarded for its
    /// level.
    pub(crate) fn set(&self, lowest: u8, checked_from: u8, disables_calls: bool) {
        let flag = if disables_calls { DISABLES_CALLS } else { 0 };
        if self.has(lowest, checked_from) && flags(self.bytes) & DISABLES_CALLS == flag {
            return;
        }

        self.change(|| {
            store(&self.bytes[LOWEST_AT..], &[lowest, checked_from]);
            store(&self.bytes[FLAGS_AT..], &[flags(self.bytes) & !DISABLES_CALLS | flag]);
        });
    }

    /// Tells commands that lowering the level filter is not enough, because a framework comes
    /// before it.
    pub(crate) fn mark_framework(&self) {
        if flags(self.bytes) & HAS_FRAMEWORK == 0 {
            self.change(|| store(&self.bytes[FLAGS_AT..], &[flags(self.bytes) | HAS_FRAMEWORK]));
        }
    }

    /// Makes commands lower this entry of the level table together with the level filter.
    pub(crate) fn link(&self, table_index: u16) {
        self.change(|| store(&self.bytes[TABLE_INDEX_AT..], &table_index.to_le_bytes()));
    }

    /// Hides the level filter from commands, because its client is closed.
    pub(crate) fn withdraw(&self) {
        if address(self.bytes) != 0 {
            self.change(|| store(&self.bytes[ADDRESS_AT..], &[0; 8]));
        }
    }

    fn change(&self, stores: impl FnOnce()) {
        if self.is_in_page { change_page(stores) } else { stores() }
    }
}

impl Drop for LevelFilter {
    fn drop(&mut self) {
        self.change(|| {
            store(&self.bytes[..FLAGS_AT], &[0; FLAGS_AT]);
            store(&self.bytes[FLAGS_AT + 1..], &[0; FILTER_BYTES]);
            // Release: pairs with `obtain_private`.
            self.bytes[FLAGS_AT].store(0, Ordering::Release);
        });
    }
}

/// Returns the level table of the C library. Change it only with [`update_table`].
/// Async-signal-safe.
pub fn table() -> &'static [AtomicU8] {
    &shared_page::page()[..TABLE_ENTRIES]
}

/// Replaces an entry of the level table with the result of `update`, unless that is `None`.
/// Returns whether there was a result. It takes no lock if nothing changes.
pub fn update_table(index: usize, update: impl Fn(u8) -> Option<u8>) -> bool {
    let entry = &table()[index];
    let old = load(entry);
    let mut new = update(old);
    if new.is_some_and(|new| new != old) {
        // Without access to the page, the closure does not run.
        new = None;
        change_page(|| {
            new = update(load(entry));
            store(&table()[index..], new.as_slice());
        });
    }
    new.is_some()
}

fn filters(page: &Page) -> &[Bytes] {
    page[TABLE_ENTRIES..].as_chunks().0
}

fn obtain_in_page(address: Address) -> Option<&'static Bytes> {
    let mut obtained = None;
    change_page(|| {
        obtained =
            filters(shared_page::page()).iter().find(|level_filter| flags(level_filter) == 0);
        if let Some(level_filter) = obtained {
            store(&level_filter[FLAGS_AT..], &[IN_USE]);
            store(&level_filter[ADDRESS_AT..], &address.0.to_le_bytes());
        }
    });
    obtained
}

fn obtain_private() -> &'static Bytes {
    let mut link = &PRIVATE;
    loop {
        let Some(Private { bytes, next }) = link.get() else {
            let _set_by_another_thread = link.set(Box::default());
            continue;
        };

        // Acquire: pairs with the drop of the previous level filter. Relaxed: a failure reads
        // nothing.
        let claimed =
            bytes[FLAGS_AT].compare_exchange(0, IN_USE, Ordering::Acquire, Ordering::Relaxed);
        if claimed.is_ok() {
            return bytes;
        }
        link = next;
    }
}

/// Runs `stores`, and then shares the page if one of its level filters needs the command.
fn change_page(stores: impl FnOnce()) {
    let Some(writer) = Writer::new() else { return };
    stores();

    let first =
        filters(shared_page::page()).iter().find(|level_filter| needs_command(level_filter));
    let mut buffer = [0; 64];
    let _fits = write!(&mut buffer[..], "{FILE_PREFIX}{:016x}", first.map_or(0, address));
    let name = CStr::from_bytes_until_nul(&buffer).unwrap_or_default();

    if first.is_some() {
        let _reported_by_the_command = writer.share(name);
    } else {
        writer.conceal(name);
    }
}

/// A client that discards no call needs no help: its first call starts the threads.
fn needs_command(level_filter: &Bytes) -> bool {
    address(level_filter) != 0 && flags(level_filter) & (DISABLES_CALLS | HAS_FRAMEWORK) != 0
}

fn flags(level_filter: &Bytes) -> u8 {
    load(&level_filter[FLAGS_AT])
}

fn address(level_filter: &Bytes) -> u64 {
    u64::from_le_bytes(std::array::from_fn(|at| load(&level_filter[ADDRESS_AT + at])))
}

#[inline(always)]
fn load(byte: &AtomicU8) -> u8 {
    // Relaxed: a filter; threads may see a change a moment later.
    byte.load(Ordering::Relaxed)
}

fn store(place: &[AtomicU8], values: &[u8]) {
    for (byte, value) in place.iter().zip(values) {
        // SeqCst: `Levels::publish` repeats a store that a concurrent change has outdated.
        byte.store(*value, Ordering::SeqCst);
    }
}

/// The page of another process. Its content is untrusted.
pub struct ForeignPage {
    file: std::fs::File,
    content: Box<Page>,
}

impl ForeignPage {
    /// Reads the page from its open file.
    pub fn read(file: std::fs::File) -> std::io::Result<Self> {
        let mut bytes = [0; shared_page::BYTES];
        std::os::unix::fs::FileExt::read_exact_at(&file, &mut bytes, 0)?;
        Ok(Self { file, content: Box::new(bytes.map(AtomicU8::new)) })
    }

    /// Returns whether the process has a client with the control file `wanted`.
    pub fn has(&self, wanted: Address) -> bool {
        self.filters_of(wanted).next().is_some()
    }

    /// Returns whether a logging framework comes before such a client.
    pub fn has_framework(&self, wanted: Address) -> bool {
        self.filters_of(wanted).any(|(_, level_filter)| flags(level_filter) & HAS_FRAMEWORK != 0)
    }

    /// Lets calls from the severity number `lowest` on pass the level filters of those clients, and
    /// makes the first call that they discard read the control file.
    pub fn lower(&self, wanted: Address, lowest: u8) -> std::io::Result<()> {
        use std::os::unix::fs::FileExt;
        for (offset, level_filter) in self.filters_of(wanted) {
            // Each byte is written after those that a call reads later.
            self.file.write_all_at(&[0], offset + CHECKED_FROM_AT as u64)?;
            let lowest = lowest.min(load(&level_filter[LOWEST_AT]));
            self.file.write_all_at(&[lowest], offset + LOWEST_AT as u64)?;

            let index =
                u16::from_le_bytes([0, 1].map(|at| load(&level_filter[TABLE_INDEX_AT + at])));
            let entry = self.content[..TABLE_ENTRIES].get(usize::from(index)).map_or(0, load);
            if entry != 0 {
                // One bit for each of the six severities, without those below `lowest`.
                let severities = 0b11_1111 >> lowest.min(7) << lowest.min(7);
                self.file.write_all_at(&[entry | severities], index.into())?;
            }
        }
        Ok(())
    }

    fn filters_of(&self, wanted: Address) -> impl Iterator<Item = (u64, &Bytes)> {
        let offsets = (TABLE_ENTRIES as u64..).step_by(FILTER_BYTES);
        offsets
            .zip(filters(&self.content))
            .filter(move |(_, level_filter)| address(level_filter) == wanted.0)
    }
}
