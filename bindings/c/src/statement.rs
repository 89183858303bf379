//! The entry of programs that were compiled with the C macros of 0.1.0: format arguments that
//! arrive in registers.
//!
//! Those macros make a variadic call to a function with fixed parameters. On x86-64, variadic
//! integers and doubles are passed like fixed ones, each class in its own registers.

use std::ffi::{CStr, c_char};
use std::mem::MaybeUninit;

use logdrive_bindings::guard;
use logdrive_core::Code;
use logdrive_core::internals::client::site::Envelope;
use logdrive_core::internals::record::site::{SiteId, Values};

use crate::handles::{self, LoggerHandle};
use crate::{codes, format, site};

/// The number of integers and strings, and of doubles, that logdrive_log_statement can take.
pub const LOGDRIVE_STATEMENT_REGISTERS: usize = 4;
/// Marks the place of a NUL-terminated string.
pub const LOGDRIVE_STATEMENT_STRING: u32 = 8;

const PLACE_BITS: usize = 4;
const PLACES: usize = 2 * LOGDRIVE_STATEMENT_REGISTERS;
const STRING_BITS: u32 = LOGDRIVE_STATEMENT_STRING * 0x1111_1111;

/// The first argument of logdrive_log_statement.
#[repr(C)]
pub struct Statement {
    /// The destination.
    pub logger: *mut LoggerHandle,
    /// One of LOGDRIVE_SEVERITY_*.
    pub severity: i32,
    /// Four bits per argument, lowest first: n for the nth integer, 4 + n for the nth double. A
    /// string counts as an integer, and adds LOGDRIVE_STATEMENT_STRING.
    pub places: u32,
    /// A result of logdrive_register, for a descriptor without attributes.
    pub id: u64,
}

/// The format arguments of one call, as they arrived in CPU registers: four integers or pointers,
/// followed by four doubles.
///
/// Invariant: each element of `words` that `Statement::places` refers to is initialized. For a
/// string, that element holds the length, and the same index of `strings` holds the pointer.
struct Registers {
    words: [MaybeUninit<u64>; PLACES],
    strings: [MaybeUninit<*const c_char>; PLACES],
}

#[derive(Clone, Copy)]
struct Arguments<'a> {
    registers: &'a Registers,
    places: u32,
    count: usize,
}

impl Arguments<'_> {
    #[inline(always)]
    fn place(&self, at: usize) -> u32 {
        self.places.wrapping_shr((at * PLACE_BITS) as u32)
    }
}

impl Values for Arguments<'_> {
    #[inline(always)]
    fn words(&self) -> impl ExactSizeIterator<Item = u64> {
        let mut places = self.places;
        (0..self.count).map(move |_| {
            let word = self.registers.words[places as usize % PLACES];
            places >>= PLACE_BITS;
            // SAFETY: by the invariant. The formatter ignores the upper half of an `int`.
            unsafe { word.assume_init() }
        })
    }

    #[inline(always)]
    fn bytes(&self, at: usize) -> Option<&[u8]> {
        let Registers { words, strings } = self.registers;
        let place = self.place(at) as usize % PLACES;
        // SAFETY: by the invariant.
        (self.place(at) & LOGDRIVE_STATEMENT_STRING != 0).then(|| unsafe {
            let (data, length) = (strings[place].assume_init(), words[place].assume_init());
            std::slice::from_raw_parts(data.cast(), length as usize)
        })
    }
}

/// Logs the arguments of a registered `printf` format. cbindgen.toml has the C declaration.
///
/// # Safety
/// `statement` is NULL or valid, and its places describe the arguments and match its descriptor.
///
/// cbindgen:ignore
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_log_statement(
    statement: *const Statement,
    _format: *const c_char,
    word0: MaybeUninit<u64>,
    word1: MaybeUninit<u64>,
    word2: MaybeUninit<u64>,
    word3: MaybeUninit<u64>,
    real0: MaybeUninit<f64>,
    real1: MaybeUninit<f64>,
    real2: MaybeUninit<f64>,
    real3: MaybeUninit<f64>,
) -> i32 {
    guard::code(|| {
        // SAFETY: promised by the caller.
        let statement = unsafe { statement.as_ref() }.ok_or(Code::InvalidArgument)?;
        let words =
            [word0, word1, word2, word3, bits(real0), bits(real1), bits(real2), bits(real3)];
        let mut registers = Registers { words, strings: [MaybeUninit::uninit(); PLACES] };
        // SAFETY: promised by the caller.
        unsafe { registers.measure_strings(statement.places) };

        let Statement { logger, severity, places, id } = *statement;
        if let Some(id) = SiteId::from_bits(id)
            && (!id.has_decimal_point() || format::has_default_decimal_point())
            && let Ok(severity) = codes::severity(severity)
            && let arguments = (Arguments { registers: &registers, places, count: id.count() })
            && handles::fast(logger).log_registered(severity, id, arguments)
        {
            return Ok(());
        }

        log_slowly(statement, &registers)
    })
}

#[inline(always)]
fn bits(real: MaybeUninit<f64>) -> MaybeUninit<u64> {
    // SAFETY: both types have the same size and allow any content.
    unsafe { std::mem::transmute(real) }
}

impl Registers {
    /// Moves the pointer of each string argument from `words` to `strings`, and stores the string's
    /// length in its place. NULL becomes "(null)", as in `printf`.
    ///
    /// # Safety
    /// Each register that `places` marks as a string holds NULL or a C string, and `places` refers
    /// to it only once.
    #[inline(always)]
    unsafe fn measure_strings(&mut self, places: u32) {
        let mut marks = places & STRING_BITS;
        while marks != 0 {
            let place =
                (places >> (marks.trailing_zeros() + 1 - PLACE_BITS as u32)) as usize % PLACES;
            marks &= marks - 1;

            // SAFETY: promised by the caller.
            let text = unsafe {
                match self.words[place].assume_init() as usize {
                    0 => c"(null)",
                    address => CStr::from_ptr(std::ptr::with_exposed_provenance(address)),
                }
            };
            self.strings[place].write(text.as_ptr());
            self.words[place].write(text.count_bytes() as u64);
        }
    }
}

#[cold]
fn log_slowly(statement: &Statement, registers: &Registers) -> Result<(), Code> {
    let Statement { logger, severity, places, id } = *statement;
    let id = SiteId::from_bits(id).filter(|id| id.count() <= PLACES);
    let call = id.map(|id| (id, Arguments { registers, places, count: id.count() }));
    site::log_routed(logger, severity, call, Envelope::default())
}
