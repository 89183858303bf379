//! Packs bits into bytes, starting with the least significant.

const WORD_BYTES: usize = size_of::<u64>();

/// The lowest `count` bits of `value`. Its other bits are zero.
#[derive(Clone, Copy, Default)]
pub(super) struct Bits {
    pub(super) value: u64,
    pub(super) count: usize,
}

impl Bits {
    #[inline(always)]
    pub(super) const fn new(value: usize, count: usize) -> Self {
        Self { value: value as u64, count }
    }

    #[inline(always)]
    pub(super) fn followed_by(self, next: Bits) -> Self {
        Self { value: self.value | (next.value << self.count), count: self.count + next.count }
    }
}

pub(super) struct Stream {
    bytes: Vec<u8>,
    /// The bits of the incomplete byte that follows.
    partial: Bits,
}

impl Stream {
    pub(super) fn after(bytes: &[u8]) -> Self {
        Self { bytes: bytes.to_vec(), partial: Bits::default() }
    }

    /// Lets `write` append up to `bits_max` bits.
    #[inline(always)]
    pub(super) fn append(&mut self, bits_max: usize, write: impl FnOnce(&mut Writer<'_>)) {
        let start = self.bytes.len();
        self.bytes.resize(start + bits_max.div_ceil(8) + WORD_BYTES, 0);
        let mut writer = Writer { room: &mut self.bytes[start..], partial: self.partial };
        write(&mut writer);

        self.partial = writer.partial;
        let unused = writer.room.len();
        self.bytes.truncate(self.bytes.len() - unused);
    }

    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        if self.partial.count > 0 {
            self.bytes.push(self.partial.value as u8);
        }
        self.bytes
    }
}

/// The end of a [`Stream`], in a form that fits into registers.
pub(super) struct Writer<'a> {
    room: &'a mut [u8],
    partial: Bits,
}

impl Writer<'_> {
    /// Appends up to 56 bits.
    #[inline(always)]
    pub(super) fn put(&mut self, bits: Bits) {
        let Bits { value, count } = self.partial.followed_by(bits);
        self.room[..WORD_BYTES].copy_from_slice(&value.to_le_bytes());

        // The remainder changes nothing, but saves a bounds check.
        let complete = count / 8 % WORD_BYTES;
        self.room = &mut std::mem::take(&mut self.room)[complete..];
        self.partial = Bits { value: value >> (8 * complete), count: count % 8 };
    }
}
