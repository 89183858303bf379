//! Fuzz harness for the encoder.

use std::io::Read;

use flate2::bufread::GzDecoder;

use crate::outputs::http::gzip::Gzip;

/// Compresses `input` in pieces, checks that `flate2` restores it, and returns the compressed size.
pub fn round_trip(input: &[u8], piece_bytes: usize) -> usize {
    let mut gzip = Gzip::new();
    for piece in input.chunks(piece_bytes) {
        gzip.append(piece.to_vec());
    }
    let member = gzip.finish();

    let mut decoder = GzDecoder::new(member.as_slice());
    let mut decoded = Vec::new();
    decoder.read_to_end(&mut decoded).expect("a valid member");
    assert!(decoded == input, "{} bytes in pieces of {piece_bytes}", input.len());
    assert_eq!(decoder.into_inner(), b"");
    member.len()
}
