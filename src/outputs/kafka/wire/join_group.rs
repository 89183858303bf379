//! JoinGroup (11), versions 0-5. The receiver has no groups and only writes the refusal.

use crate::outputs::kafka::wire::Writer;

/// The error code with which the receiver refuses JoinGroup. Clients pass this error to the
/// application instead of retrying silently.
const GROUP_AUTHORIZATION_FAILED: i16 = 30;

/// Writes the body of a JoinGroup response that refuses to let the consumer join.
pub(crate) fn encode_refusal(version: i16, writer: &mut Writer<'_>) {
    if version >= 2 {
        let throttle_ms = 0;
        writer.i32(throttle_ms);
    }
    writer.i16(GROUP_AUTHORIZATION_FAILED);

    let generation = -1;
    writer.i32(generation);
    for _field in ["protocol name", "leader", "member ID"] {
        writer.string("");
    }
    let member_count = 0;
    writer.i32(member_count);
}
