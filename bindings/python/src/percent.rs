//! The commonest cases of Python's `%` operator, without its temporary strings.

use logdrive_core::internals::record::value::Value;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::values::common_scalar;

/// The expected size of a formatted argument.
const ARGUMENT_BYTES: usize = 32;

/// Returns `template % arguments` as UTF-8 if the template has only `%s` and `%d`, and the
/// arguments are matching strings and integers. Otherwise returns `None`. It runs no Python code.
#[inline]
pub(crate) fn format(
    template: &Bound<'_, PyAny>,
    arguments: &Bound<'_, PyTuple>,
) -> Option<Vec<u8>> {
    let Value::String(mut rest) = common_scalar(template)? else { return None };
    let mut out = Vec::with_capacity(rest.len() + ARGUMENT_BYTES * arguments.len());
    for argument in arguments.iter_borrowed() {
        let at = rest.iter().position(|byte| *byte == b'%')?;
        out.extend_from_slice(&rest[..at]);
        match (rest.get(at + 1)?, common_scalar(&argument)?) {
            (b's', Value::String(text)) => out.extend_from_slice(text),
            (b's' | b'd', Value::Signed(number)) => {
                out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
            }
            _ => return None,
        }
        rest = &rest[at + 2..];
    }
    out.extend_from_slice(rest);
    (!rest.contains(&b'%')).then_some(out)
}
