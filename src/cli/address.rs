//! Listen addresses that cannot be bound yet. A service keeps working and retries.

use std::io;
use std::time::Duration;

/// The delay between attempts to bind a listening socket to its address.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns a message for a failure to bind a listening socket, with the usual fix.
pub(crate) fn explain(error: &io::Error) -> String {
    let fix = match error.kind() {
        io::ErrorKind::AddrInUse => "; stop the other process or choose another address",
        io::ErrorKind::PermissionDenied => {
            "; a port below 1024 needs CAP_NET_BIND_SERVICE, a socket needs a writable directory"
        }
        _ => "",
    };
    format!("{error}{fix}; retrying every {} s", RETRY_INTERVAL.as_secs())
}
