//! The server side of RELP, rsyslog's protocol that acknowledges each message.
//!
//! A frame is `TXNR SP COMMAND SP LENGTH [SP DATA] LF`. The sender repeats unacknowledged messages
//! on its next connection.

/// The response to RELP's `open` command, with the server's capabilities ("offers"). The librelp
/// client requires each of them.
const OFFERS: &str = concat!(
    "200 OK\nrelp_version=0\nrelp_software=logdrive,",
    env!("CARGO_PKG_VERSION"),
    "\ncommands=syslog"
);
/// Two numbers of nine digits, a command of 32 letters, and their separators.
const HEADER_BYTES_MAX: usize = 53;
const INVALID_HEADER: &str = "invalid RELP frame header";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Open,
    Syslog,
    Close,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
struct Header {
    transaction: u32,
    command: Command,
    /// Bytes of data before the trailer.
    length: usize,
}

#[derive(Debug, Default)]
pub(super) struct Session {
    /// The frame whose trailer is still to come.
    current: Option<Header>,
    pub responses: String,
    pub is_closed: bool,
}

/// Whether a connection that starts with `input` speaks RELP.
pub(super) fn is_greeting(mut input: &[u8]) -> bool {
    matches!(take_header(&mut input), Ok(Some(Header { command: Command::Open, .. })))
        && [&b"\n"[..], b"relp_", b"commands="].iter().any(|offer| input.starts_with(offer))
}

impl Session {
    /// Consumes `input` up to the payload of the next RELP `syslog` command, and returns the
    /// payload's length. The caller must consume the payload before it calls again. Returns `None`
    /// if more input is needed or the session is closed.
    pub(crate) fn next_message(
        &mut self,
        input: &mut &[u8],
    ) -> Result<Option<usize>, &'static str> {
        while !self.is_closed {
            let Some(mut header) = self.current.take() else {
                self.current = take_header(input)?;
                match &mut self.current {
                    Some(Header { command: Command::Syslog, length, .. }) => {
                        return Ok(Some(std::mem::take(length)));
                    }
                    Some(_) => continue,
                    None => return Ok(None),
                }
            };

            // Skip the data of any other command, and respond at the trailer.
            let skipped = header.length.min(input.len());
            header.length -= skipped;
            *input = &input[skipped..];
            match input.split_off_first() {
                Some(b'\n') => self.respond(header),
                Some(_) => return Err("a RELP frame is longer than its declared length"),
                None => {
                    self.current = Some(header);
                    return Ok(None);
                }
            }
        }
        *input = &[];
        Ok(None)
    }

    fn respond(&mut self, Header { transaction, command, .. }: Header) {
        let response = |text: &str| format!("{transaction} rsp {} {text}\n", text.len());
        self.responses += &match command {
            Command::Open => response(OFFERS),
            Command::Syslog => response("200 OK"),
            Command::Unknown => response("500 unknown command"),
            Command::Close => format!("{transaction} rsp 0\n0 serverclose 0\n"),
        };
        self.is_closed = command == Command::Close;
    }
}

/// Removes a frame's header from `input`; `None` if it is incomplete.
fn take_header(input: &mut &[u8]) -> Result<Option<Header>, &'static str> {
    let window = &input[..input.len().min(HEADER_BYTES_MAX)];
    let Some(end) = memchr::memchr2_iter(b' ', b'\n', window).nth(2) else {
        return if window.len() < HEADER_BYTES_MAX { Ok(None) } else { Err(INVALID_HEADER) };
    };
    let header = parse_header(&window[..end]).ok_or(INVALID_HEADER)?;
    // A frame without data has its trailer in place of the space.
    *input = &input[end + usize::from(window[end] == b' ')..];
    Ok(Some(header))
}

fn parse_header(bytes: &[u8]) -> Option<Header> {
    let mut words = str::from_utf8(bytes).ok()?.split(' ');
    let transaction = words.next()?.parse().ok()?;
    let command = match words.next()? {
        "open" => Command::Open,
        "syslog" => Command::Syslog,
        "close" => Command::Close,
        _ => Command::Unknown,
    };
    Some(Header { transaction, command, length: words.next()?.parse().ok()? })
}
