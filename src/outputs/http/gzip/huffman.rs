//! Builds Huffman codes, and describes them as deflate does.

use super::bits::Bits;

/// The length limit of the code words for literals, lengths and distances.
pub(super) const WORD_BITS_MAX: u8 = 15;
/// The length limit of the code words that describe those codes.
const DESCRIPTION_WORD_BITS_MAX: u8 = 7;
/// The symbols of a description, in the order in which it lists their own lengths.
const DESCRIPTION_ORDER: [usize; 19] =
    [16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15];
const SYMBOL_BITS: u32 = 9;

/// Returns the length of each symbol's code word, or 0 if it has none. `counts` are below 2^23.
pub(super) fn lengths(counts: &[u32], bits_max: u8) -> Vec<u8> {
    let mut leaves = Vec::with_capacity(counts.len());
    for (symbol, count) in (0..).zip(counts) {
        if *count > 0 {
            leaves.push((count << SYMBOL_BITS) | symbol);
        }
    }
    // Some decoders refuse a code with fewer than two words.
    for symbol in 0..2 {
        if leaves.len() < 2 && counts[symbol as usize] == 0 {
            leaves.push(symbol);
        }
    }
    leaves.sort_unstable();

    // Raising the smallest weights flattens the tree. Its first leaf is the deepest.
    let mut weight_min = 1;
    let depths = loop {
        let weights = leaves.iter().map(|leaf| (leaf >> SYMBOL_BITS).max(weight_min));
        let depths = depths(weights.collect());
        if depths[0] <= bits_max.into() {
            break depths;
        }
        weight_min *= 2;
    };

    let mut lengths = vec![0; counts.len()];
    for (leaf, depth) in leaves.into_iter().zip(depths) {
        lengths[leaf as usize % (1 << SYMBOL_BITS)] = depth as u8;
    }
    lengths
}

/// Returns the depths of a Huffman tree's nodes, starting with the leaves of ascending `weights`.
fn depths(mut weights: Vec<u32>) -> Vec<u32> {
    let leaves = weights.len();
    let nodes = 2 * leaves - 1;
    weights.resize(nodes, u32::MAX);

    // Inner nodes arise in ascending order too, so the lightest node is the next of either kind.
    let mut parents = vec![0; nodes];
    let mut leaf = 0;
    let mut inner = leaves;
    for parent in leaves..nodes {
        let mut sum = 0;
        for _ in 0..2 {
            let takes_leaf = leaf < leaves && weights[leaf] <= weights[inner];
            let child = if takes_leaf { &mut leaf } else { &mut inner };
            sum += weights[*child];
            parents[*child] = parent;
            *child += 1;
        }
        weights[parent] = sum;
    }

    let mut depths = weights;
    depths[nodes - 1] = 0;
    for node in (0..nodes - 1).rev() {
        depths[node] = depths[parents[node]] + 1;
    }
    depths
}

/// Returns the words of the canonical code with these `lengths` (RFC 1951, section 3.2.2).
pub(super) fn words<const SYMBOLS: usize>(lengths: &[u8]) -> [Bits; SYMBOLS] {
    let mut counts = [0_u16; WORD_BITS_MAX as usize + 1];
    for length in lengths {
        counts[usize::from(*length)] += 1;
    }

    let mut next = [0_u16; WORD_BITS_MAX as usize + 1];
    for length in 2..next.len() {
        next[length] = (next[length - 1] + counts[length - 1]) << 1;
    }

    let mut words = [Bits::default(); SYMBOLS];
    for (word, length) in words.iter_mut().zip(lengths) {
        let length = usize::from(*length);
        if length > 0 {
            *word = Bits::new((next[length].reverse_bits() >> (16 - length)).into(), length);
            next[length] += 1;
        }
    }
    words
}

/// Returns the description of a block's two codes, given their lengths (section 3.2.7).
pub(super) fn describe(literals: &[u8], distances: &[u8]) -> Vec<Bits> {
    let literals = without_unused(literals);
    let distances = without_unused(distances);
    let runs = runs(&[literals, distances].concat());

    let mut counts = [0; DESCRIPTION_ORDER.len()];
    for (symbol, _) in &runs {
        counts[*symbol] += 1;
    }
    let lengths = lengths(&counts, DESCRIPTION_WORD_BITS_MAX);
    let words: [Bits; DESCRIPTION_ORDER.len()] = words(&lengths);
    let ordered = DESCRIPTION_ORDER.map(|symbol| lengths[symbol]);
    let ordered = without_unused(&ordered);

    let sizes = [
        Bits::new(literals.len() - 257, 5),
        Bits::new(distances.len() - 1, 5),
        Bits::new(ordered.len() - 4, 4),
    ];
    let own_code = ordered.iter().map(|length| Bits::new((*length).into(), 3));
    let codes = runs.iter().map(|(symbol, extra)| words[*symbol].followed_by(*extra));
    sizes.into_iter().chain(own_code).chain(codes).collect()
}

fn without_unused(mut lengths: &[u8]) -> &[u8] {
    while let [rest @ .., 0] = lengths {
        lengths = rest;
    }
    lengths
}

/// Returns the run-length encoding of `lengths`, as symbols with their extra bits.
fn runs(lengths: &[u8]) -> Vec<(usize, Bits)> {
    let mut runs = Vec::with_capacity(lengths.len());
    for mut run in lengths.chunk_by(u8::eq) {
        let length = usize::from(run[0]);
        let single = (length, Bits::default());
        if length > 0 {
            runs.push(single);
            run = &run[1..];
        }

        while !run.is_empty() {
            let count = match (length, run.len()) {
                (_, ..3) => 1,
                (0, left) => left.min(138),
                (_, left) => left.min(6),
            };
            runs.push(match (length, count) {
                (_, 1) => single,
                (0, ..11) => (17, Bits::new(count - 3, 3)),
                (0, _) => (18, Bits::new(count - 11, 7)),
                _ => (16, Bits::new(count - 3, 2)),
            });
            run = &run[count..];
        }
    }
    runs
}
