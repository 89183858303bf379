//! Logs `tracing` events for counts.py. Usage: `events BACK_END PLACE LOAD COUNT`.
//!
//! An event has three fields, and its two spans have six. Every value of an event differs from that
//! of the one before, since constant ones could come from a cache.

use std::error::Error;
use std::fs::File;
use std::io::{self, Write};
use std::sync::mpsc;
use std::time::Duration;

use tracing::{Span, info, info_span};
use tracing_appender::non_blocking::NonBlockingBuilder;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt, registry};

const PATHS: [&str; 3] = ["/cart", "/api/orders/4711", "/search"];
const USERS: [&str; 3] = ["ada", "grace", "edsger"];

/// A file that disconnects a channel when it is closed.
struct WatchedFile {
    file: File,
    _open: mpsc::Sender<()>,
}

impl Write for WatchedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [back_end, place, load, count] = &arguments[..] else {
        return Err("usage: events BACK_END PLACE LOAD COUNT".into());
    };
    let filter = EnvFilter::new("info");
    if back_end == "logdrive" {
        let client = logdrive::Client::open(place)?;
        registry().with(logdrive::facade::tracing::Layer::new(&client).with_levels(filter)).init();
        run(load, count.parse()?);
        client.close(Duration::from_secs(600))?;
        return Ok(());
    }

    let (open, closed) = mpsc::channel();
    let file = WatchedFile { file: File::create(place)?, _open: open };
    let (writer, guard) = NonBlockingBuilder::default().lossy(false).finish(file);
    let layer = fmt::layer().with_ansi(false).with_writer(writer);
    match back_end.as_str() {
        "fmt-json" => registry().with(layer.json().with_filter(filter)).init(),
        _ => registry().with(layer.with_filter(filter)).init(),
    }
    run(load, count.parse()?);

    // The guard waits only a second for the queued lines, which can be too short under Valgrind.
    drop(guard);
    let _disconnected = closed.recv();
    Ok(())
}

fn run(load: &str, count: usize) {
    match load {
        "plain" => (0..count).for_each(event),
        "in-spans" => {
            // A hundredth of the cost of creating the spans is included.
            for first in (0..count).step_by(100) {
                let _request = request(first).entered();
                let _order = order(first).entered();
                (first..first + 100).for_each(event);
            }
        }
        _ => {
            for number in 0..count {
                let _request = request(number).entered();
                let _order = order(number).entered();
                event(number);
            }
        }
    }
}

fn request(number: usize) -> Span {
    let uri = PATHS[number % PATHS.len()];
    info_span!("request", method = %"GET", uri = %uri, request_id = number)
}

fn order(number: usize) -> Span {
    let user = USERS[number % USERS.len()];
    info_span!("order", order_id = number * 7, user, is_gift = number.is_multiple_of(3))
}

fn event(number: usize) {
    let path = PATHS[number % PATHS.len()];
    info!(number, path, status = 200 + number % 5, "request served");
}
