//! Reads the inputs of `ship` in chunks, on a separate thread.
//!
//! A pipe may be idle for hours, and the main thread must still react to a stop signal. Only a few
//! chunks are read ahead. Bytes read from regular files are counted, so that the unread rest can be
//! reported.

use std::io;
use std::io::{ErrorKind, Read};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender};
use std::sync::{Arc, mpsc};

use crate::shared::plain_text;
use crate::shared::plain_text::ByteStream;

/// The size of one read.
const CHUNK_BYTES: usize = 256 * 1024;
/// The maximum number of chunks read ahead.
const CHUNKS_AHEAD: usize = 4;

/// A message from the reader thread.
pub(crate) enum Chunk {
    /// The input with this name starts.
    Begin(String),
    /// The next bytes of the current input.
    Bytes(Vec<u8>),
    /// The current input ended, possibly with an error. This also ends its last line.
    End(Option<io::Error>),
}

/// A file or standard input.
pub(crate) struct Input {
    /// The name used in error messages.
    pub name: String,
    pub source: ByteStream,
}

/// A file whose bytes are counted as they are read.
pub(crate) struct Counted<R> {
    pub source: R,
    /// The total number of bytes read.
    pub count: Arc<AtomicU64>,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(bytes)?;
        // Relaxed: the count is only displayed.
        self.count.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Starts a thread that reads `inputs` in order. The channel closes after the last input, or once
/// `is_stopping` is set and the current read returns.
pub(crate) fn read(
    inputs: Vec<Input>,
    is_stopping: Arc<AtomicBool>,
) -> io::Result<Receiver<Chunk>> {
    let (sender, receiver) = mpsc::sync_channel(CHUNKS_AHEAD);
    let read = move || {
        for input in inputs {
            if !read_one(input, &sender, &is_stopping) {
                return;
            }
        }
    };
    // The thread is detached, because it may be blocked on an idle pipe when the program exits.
    std::thread::Builder::new().name("input".to_owned()).spawn(read)?;
    Ok(receiver)
}

/// Reads one input. Returns false after a stop signal, or if the channel was closed.
fn read_one(input: Input, sender: &SyncSender<Chunk>, is_stopping: &AtomicBool) -> bool {
    if sender.send(Chunk::Begin(input.name.clone())).is_err() {
        return false;
    }
    let mut source = match plain_text::of(input.source, &input.name) {
        Ok(source) => source,
        Err(error) => return sender.send(Chunk::End(Some(error))).is_ok(),
    };

    // Relaxed: the flag publishes no other data.
    while !is_stopping.load(Ordering::Relaxed) {
        let mut bytes = vec![0; CHUNK_BYTES];
        match source.read(&mut bytes) {
            Ok(0) => return sender.send(Chunk::End(None)).is_ok(),
            Ok(count) => bytes.truncate(count),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return sender.send(Chunk::End(Some(error))).is_ok(),
        }
        if sender.send(Chunk::Bytes(bytes)).is_err() {
            return false;
        }
    }
    false
}
