//! Finds the user name in an access log line. The client controls that name, so it must never be
//! parsed as a level or a time.

use std::ops::Range;

use memchr::{memchr_iter, memchr2, memrchr};

use crate::parser::header::is_address;
use crate::parser::time::RawTimestamp;

/// Room for a timestamp with nanoseconds and an offset, and its opening bracket.
const TIME_BYTES_MAX: usize = 40;

/// `HOST - USER [TIME] "REQUEST"`, which may follow another logger's header.
pub(super) struct AccessLog<'a> {
    /// The position of the user name, after the dash. It may contain spaces and further dashes.
    pub(super) user: Range<usize>,
    /// Whether the ` - ` before the user name follows a client address. If not, `user` is a guess,
    /// and the real name may start at an earlier dash.
    pub(super) has_address: bool,
    pub(super) time: RawTimestamp<'a>,
}

impl<'a> AccessLog<'a> {
    // Out of line, because the callers' usual paths do not need it.
    #[inline(never)]
    pub(super) fn of(line: &'a [u8]) -> Option<Self> {
        let (open, time) = memchr_iter(b'"', line).find_map(|quote| {
            let header = line[..quote].strip_suffix(b"] ")?;
            let from = header.len().saturating_sub(TIME_BYTES_MAX);
            let open = from + memrchr(b'[', &header[from..])?;
            Some((open, RawTimestamp::parse(&header[open + 1..])?.0))
        })?;

        // After a quote or an equals sign, it is the value of a field.
        let names = &line[..memchr2(b'"', b'=', &line[..open]).unwrap_or(open)];
        let mut last_dash = None;
        for dash in memchr_iter(b' ', names).filter(|at| names[*at..].starts_with(b" - ")) {
            let host = names[..dash].rsplit(|byte| *byte == b' ').next().unwrap_or_default();
            // On a Unix socket, the host is empty, a dash or `unix:`.
            if dash == 0 || matches!(host, b"-" | b"unix:") || is_address(host) {
                return Some(Self { user: dash + 2..open, has_address: true, time });
            }
            last_dash = Some(dash);
        }

        // Without an address, only a time such as `[23/Dec/2026` shows that this is an access log.
        let is_usual_time = line.get(open + 3) == Some(&b'/');
        if !is_usual_time {
            return None;
        }
        Some(Self { user: last_dash? + 2..open, has_address: false, time })
    }
}
