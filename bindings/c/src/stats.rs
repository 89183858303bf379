//! Statistics as a C struct and as JSON.

use std::ffi::c_char;

use logdrive_bindings::guard;
use logdrive_core::{Code, Snapshot};

use crate::arguments::TextBuffer;
use crate::handles::ClientHandle;
use crate::{arguments, handles};

/// A snapshot of a client's main metrics. At any moment, even under load, accepted + adopted_stored
/// = delivered + unconfirmed + dropped + damaged + stored. logdrive_get_stats_json also has the
/// adopted_* metrics of recovered records, and the instance ID for `logdrive verify --expect`.
/// To learn whether anything was lost, call logdrive_get_lost_total.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct Stats {
    /// Set this to sizeof(logdrive_stats) before the call.
    pub struct_size: u32,
    /// The percentage of the ring capacity in use.
    pub arena_used_percent: u32,
    /// The ring capacity in bytes.
    pub arena_bytes: u64,
    /// Accepted records that have been read from the rings.
    pub accepted: u64,
    /// Records refused at the call; the reasons are in the JSON.
    pub refused: u64,
    /// Records acknowledged.
    pub delivered: u64,
    /// Records sent to a destination that does not acknowledge them.
    pub unconfirmed: u64,
    /// Accepted records that were dropped; the reasons are in the JSON.
    pub dropped: u64,
    /// Records whose stored bytes were found unreadable.
    pub damaged: u64,
    /// The backlog of unacknowledged records, including recovered ones.
    pub stored: u64,
    /// The size of the backlog in bytes.
    pub stored_bytes: u64,
    /// Message bytes before compression.
    pub bytes_in: u64,
    /// Bytes of acknowledged batches on the wire.
    pub bytes_wire: u64,
    /// Batch retries.
    pub retries: u64,
    /// Receivers that are connected now.
    pub receivers_connected: u64,
    /// Internal errors that were caught. Please report them.
    pub panics: u64,
    /// Events that were discarded because the callback was too slow or the client was closed.
    pub events_lost: u64,
}

impl Stats {
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        let sender = &snapshot.sender;
        let connected = sender.receivers.iter().filter(|receiver| receiver.is_connected).count();
        Self {
            struct_size: size_of::<Stats>() as u32,
            arena_used_percent: u32::from(snapshot.arena_used_percent),
            arena_bytes: snapshot.arena_bytes,
            accepted: snapshot.accepted,
            refused: snapshot.refused_total(),
            delivered: sender.delivered,
            unconfirmed: sender.unconfirmed,
            dropped: snapshot.dropped_total(),
            damaged: sender.damaged,
            stored: sender.stored,
            stored_bytes: sender.stored_bytes,
            bytes_in: snapshot.bytes_in,
            bytes_wire: sender.bytes_wire,
            retries: sender.retries,
            receivers_connected: connected as u64,
            panics: snapshot.panics + guard::caught(),
            events_lost: snapshot.events_lost,
        }
    }
}

/// Reads the metrics. Takes a lock and allocates.
///
/// Fills `struct_size` bytes. Members that this library does not know are set to zero.
///
/// # Safety
/// `stats` points to `struct_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_get_stats(client: *mut ClientHandle, stats: *mut Stats) -> i32 {
    guard::blocking(|| {
        if stats.is_null() {
            return Err(Code::InvalidArgument);
        }

        // SAFETY: not NULL; every version begins with the size.
        let size = unsafe { (&raw const (*stats).struct_size).read_unaligned() };
        let bytes = size as usize;
        if !(OLDEST_STATS_BYTES..=arguments::STRUCT_BYTES_MAX).contains(&bytes) {
            return Err(Code::InvalidArgument);
        }

        let snapshot = handles::client(client)?.stats();
        let known = Stats { struct_size: size, ..Stats::new(&snapshot) };
        let common = bytes.min(size_of::<Stats>());
        let target = stats.cast::<u8>();
        // SAFETY: the caller promises that `target` has `bytes` bytes, and `common` exceeds neither
        // that nor the size of `known`.
        unsafe {
            std::ptr::copy_nonoverlapping((&raw const known).cast::<u8>(), target, common);
            std::ptr::write_bytes(target.add(common), 0, bytes - common);
        }
        Ok(())
    })
}

/// The size of the struct in the first released header.
const OLDEST_STATS_BYTES: usize = 120;
const _: () = assert!(size_of::<Stats>() >= OLDEST_STATS_BYTES);

/// Reads the metric `lost_total`: the accepted records that were lost for any reason, including
/// those that earlier runs have left. A truncated ring file counts as one. Like logdrive_get_stats,
/// it covers the destination in the URL, takes a lock and allocates.
///
/// # Safety
/// `total` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_get_lost_total(
    client: *mut ClientHandle,
    total: *mut u64,
) -> i32 {
    guard::blocking(|| {
        let snapshot = handles::client(client)?.stats();
        // SAFETY: promised by the caller.
        unsafe { arguments::store(total, snapshot.lost_total()) }
    })
}

/// Writes all metrics as a NUL-terminated JSON object.
///
/// `*needed` (optional) receives the required size, including the NUL. If `buffer` is NULL or too
/// small, returns LOGDRIVE_RECORD_TOO_LARGE.
///
/// # Safety
/// `buffer` has `size` bytes; `needed` is NULL or writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_get_stats_json(
    client: *mut ClientHandle,
    buffer: *mut c_char,
    size: usize,
    needed: *mut usize,
) -> i32 {
    guard::blocking(|| {
        let mut snapshot = handles::client(client)?.stats();
        snapshot.panics += guard::caught();
        let json = snapshot.to_json();

        if !needed.is_null() {
            // SAFETY: promised by the caller.
            unsafe { arguments::store(needed, json.len() + 1)? };
        }

        // SAFETY: promised by the caller.
        let target = unsafe { TextBuffer::new(buffer, size) };
        if buffer.is_null() || size <= json.len() {
            target.put("");
            return Err(Code::RecordTooLarge);
        }
        target.put(&json);
        Ok(())
    })
}
