//! Compares the encoder with `flate2`.

use std::io::Write;

use fastrand::Rng;
use flate2::Compression;
use flate2::write::GzEncoder;

use super::block::DISTANCE_MAX;
use super::fuzz::round_trip;
use super::*;

/// Returns literals and repetitions of all lengths and distances.
fn mixture(random: &mut Rng, bytes: usize) -> Vec<u8> {
    let byte_max = u8::MAX >> random.u8(..8);
    let mut input = vec![0];
    while input.len() < bytes {
        let length = random.usize(..600) >> random.u8(..8);
        let distance = 1 + (random.usize(..2 * DISTANCE_MAX) >> random.u8(..16)) % input.len();
        let repeats = random.bool();
        for _ in 0..length {
            let byte = if repeats { input[input.len() - distance] } else { random.u8(..=byte_max) };
            input.push(byte);
        }
    }
    input.truncate(bytes);
    input
}

#[test]
fn any_input_round_trips() {
    let mut random = Rng::with_seed(1);
    for bytes in (0..300).chain((300..70_000).step_by(1999)) {
        round_trip(&mixture(&mut random, bytes), random.usize(1..=bytes + 1));
        // The padding must not become part of a match.
        round_trip(&vec![0; bytes], usize::MAX);
    }
}

#[test]
fn input_of_several_blocks_round_trips() {
    let input = mixture(&mut Rng::with_seed(2), 4 * PENDING_BYTES_MIN + 1);
    for piece_bytes in [1000, PENDING_BYTES_MIN, usize::MAX] {
        round_trip(&input, piece_bytes);
    }
}

#[test]
fn a_match_reaches_exactly_as_far_as_the_format_allows() {
    let text = Vec::from_iter(1..=200);
    let size = |distance: usize| {
        let gap = vec![0; distance - text.len()];
        round_trip(&[&text[..], &gap, &text].concat(), usize::MAX)
    };
    assert!(size(DISTANCE_MAX) + 100 < size(DISTANCE_MAX + 1));
}

#[test]
fn the_last_bytes_are_searched_too() {
    assert!(round_trip(b"abcdefabc", usize::MAX) < round_trip(b"abcdefghi", usize::MAX));
}

#[test]
fn codes_are_complete_and_within_their_limit() {
    for used in 0..=19 {
        let mut counts = [0; 19];
        for (symbol, count) in counts[..used].iter_mut().enumerate() {
            *count = 1 << symbol;
        }
        for bits_max in [7, 15] {
            let lengths = huffman::lengths(&counts, bits_max);
            assert!(lengths[..used].iter().all(|length| (1..=bits_max).contains(length)));
            let shares = lengths.iter().filter(|it| **it > 0).map(|it| 1 << (bits_max - it));
            assert_eq!(shares.sum::<u32>(), 1 << bits_max, "{lengths:?}");
        }
    }
}

#[test]
fn documents_are_no_larger_than_at_the_fastest_level_of_flate2() {
    let mut random = Rng::with_seed(3);
    for records in [1, 30, 1000] {
        let mut input = Vec::new();
        for order in 0..records {
            let span = random.u64(..);
            writeln!(input, r#"{{"message":"order {order} paid","span":"{span:x}"}}"#).unwrap();
        }
        let mut other = GzEncoder::new(Vec::new(), Compression::fast());
        other.write_all(&input).unwrap();
        assert!(round_trip(&input, 100) <= other.finish().unwrap().len(), "{records}");
    }
}
