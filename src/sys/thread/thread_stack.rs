//! Finds the calling thread's stack in `/proc/self/maps`. `pthread_getattr_np` would allocate,
//! which a signal handler must not do.

use std::fs::File;
use std::io::Read;
use std::ops::Range;

use crate::sys::os;
use crate::sys::thread::cancel;

/// The start of a line, which includes the name `[stack]`.
const LINE_BYTES: usize = 96;

/// A line of the file.
#[derive(Default)]
struct Mapping {
    addresses: Range<usize>,
    is_guard: bool,
    is_main_stack: bool,
}

/// Returns the addresses that the stack on which the calling thread was started can reach, if they
/// are certain. Async-signal-safe.
pub(crate) fn find() -> Option<Range<usize>> {
    let _held = cancel::hold_off();
    let is_main = os::thread_id() == u64::from(std::process::id());
    // SAFETY: it has no preconditions.
    let control_block = unsafe { libc::pthread_self() } as usize;

    let mut below = Mapping::default();
    find_mapping(|mapping| {
        let Range { start, end } = mapping.addresses;
        // The C library puts a thread's control block above its stack. Without a guard page below
        // it, the mapping may hold other stacks.
        let has_guard = below.is_guard && below.addresses.end == start;
        if is_main && mapping.is_main_stack {
            return Some(below.addresses.end.max(end.saturating_sub(main_stack_bytes()))..end);
        }
        if !is_main && has_guard && mapping.addresses.contains(&control_block) {
            return Some(start..control_block);
        }

        below = mapping;
        None
    })
}

fn main_stack_bytes() -> usize {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` has room for the result, and keeps its value after a failure.
    unsafe { libc::getrlimit(libc::RLIMIT_STACK, &raw mut limit) };
    usize::try_from(limit.rlim_cur).unwrap_or(usize::MAX)
}

/// Passes the mappings to `select` in ascending order, and returns its first result.
fn find_mapping<T>(mut select: impl FnMut(Mapping) -> Option<T>) -> Option<T> {
    let mut file = File::open("/proc/self/maps").ok()?;
    let mut chunk = [0; 1024];
    let mut line = [0; LINE_BYTES];
    let mut length = 0;

    loop {
        let bytes = file.read(&mut chunk).ok().filter(|bytes| *bytes > 0)?;
        for &byte in &chunk[..bytes] {
            if byte == b'\n' {
                if let Some(found) = select(parse(&line[..length])?) {
                    return Some(found);
                }
                length = 0;
            } else if length < LINE_BYTES {
                line[length] = byte;
                length += 1;
            }
        }
    }
}

fn parse(line: &[u8]) -> Option<Mapping> {
    let mut fields = line.split(|byte| *byte == b' ').filter(|field| !field.is_empty());
    let (start, end) = str::from_utf8(fields.next()?).ok()?.split_once('-')?;
    let address = |digits| usize::from_str_radix(digits, 16).ok();
    Some(Mapping {
        addresses: address(start)?..address(end)?,
        is_guard: fields.next()?.starts_with(b"---"),
        is_main_stack: fields.nth(3) == Some(b"[stack]"),
    })
}

#[cfg(all(test, not(miri)))]
mod tests {
    use super::*;

    #[test]
    fn the_range_holds_the_locals_of_its_own_thread_only() {
        let outer = 0u8;
        let outer = (&raw const outer).addr();
        let check = move || {
            let inner = 0u8;
            let stack = find().unwrap();
            stack.contains(&(&raw const inner).addr()) && !stack.contains(&outer)
        };
        assert_eq!(crate::sys::thread::start("test", check).unwrap().join(), Some(true));
    }
}
