//! The Rabin fingerprint with which `rustic_core` splits files into chunks: the last 64 bytes as a polynomial over
//! GF(2), modulo the polynomial of the repository.
//!
//! The library makes a new hasher for every file, so the tables must be cheap. The fingerprints are those of the
//! original crate; with others, the next snapshot would store every changed file whole.

/// Each bit is a coefficient.
pub type Polynom64 = u64;

pub trait Polynom {
    /// -1 for zero.
    fn degree(&self) -> i32;

    #[must_use]
    fn modulo(&self, divisor: &Self) -> Self;
}

impl Polynom for Polynom64 {
    fn degree(&self) -> i32 {
        self.checked_ilog2().map_or(-1, u32::cast_signed)
    }

    fn modulo(&self, divisor: &Self) -> Self {
        let mut rest = *self;
        while let excess @ 0.. = rest.degree() - divisor.degree() {
            rest ^= divisor << excess;
        }
        rest
    }
}

pub trait RollingHash64 {
    /// Starts again with up to 63 of `bytes`, and returns how many it took.
    fn reset_and_prefill_window<I: Iterator<Item = u8>>(&mut self, bytes: &mut I) -> usize;

    /// Adds `byte` to the window, and drops the oldest.
    fn slide(&mut self, byte: u8);
}

const WINDOW_BYTES: usize = 64;

pub struct Rabin64 {
    pub hash: Polynom64,
    window: [u8; WINDOW_BYTES],
    /// The position of the oldest byte, modulo the size of the window.
    oldest: usize,
    /// Where the highest byte of a fingerprint begins.
    top_shift: i32,
    /// For that byte, what reduces the fingerprint after it was shifted by a byte.
    reduce: [Polynom64; 256],
    /// For a byte that has just left the window, its share of the fingerprint.
    leave: [Polynom64; 256],
}

impl Rabin64 {
    /// The degree of `polynom` must be from 8 to 56; that of restic's is 53.
    pub fn new_with_polynom(window_bits: u32, polynom: &Polynom64) -> Self {
        assert_eq!(1 << window_bits, WINDOW_BYTES, "restic's format has only this window");
        let degree = polynom.degree();
        let reduce = linear_table(|bit| (bit << degree).modulo(polynom) | bit << degree);
        let past_window = (0..WINDOW_BYTES).fold(1, |power: Polynom64, _| (power << 8).modulo(polynom));
        let leave = linear_table(|bit| (past_window << bit.ilog2()).modulo(polynom));
        Self { hash: 0, window: [0; WINDOW_BYTES], oldest: 0, top_shift: degree - 8, reduce, leave }
    }
}

/// The values of a linear function for all bytes, from its values for the eight single bits.
fn linear_table(of_bit: impl Fn(Polynom64) -> Polynom64) -> [Polynom64; 256] {
    let mut table = [0; 256];
    for bit in (0..8).map(|position| 1_usize << position) {
        let value = of_bit(bit as Polynom64);
        for lower in 0..bit {
            table[bit | lower] = value ^ table[lower];
        }
    }
    table
}

impl RollingHash64 for Rabin64 {
    fn reset_and_prefill_window<I: Iterator<Item = u8>>(&mut self, bytes: &mut I) -> usize {
        (self.hash, self.window, self.oldest) = (0, [0; WINDOW_BYTES], 0);
        bytes.take(WINDOW_BYTES - 1).for_each(|byte| self.slide(byte));
        self.oldest
    }

    #[inline]
    fn slide(&mut self, byte: u8) {
        let left = std::mem::replace(&mut self.window[self.oldest % WINDOW_BYTES], byte);
        self.oldest = self.oldest.wrapping_add(1);
        let top = (self.hash >> self.top_shift) as u8;
        let shifted = self.hash << 8 | Polynom64::from(byte);
        self.hash = shifted ^ self.leave[usize::from(left)] ^ self.reduce[usize::from(top)];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in restic's design document.
    const POLYNOM: Polynom64 = 0x25_b468_838d_cb75;

    fn bytes() -> impl Iterator<Item = u8> {
        (0..5_000_u32).map(|at| (at.wrapping_mul(at).wrapping_mul(2_654_435_761) >> 24) as u8)
    }

    #[test]
    fn the_fingerprint_is_the_remainder_of_the_last_64_bytes() {
        let (all, mut rabin) = (bytes().collect::<Vec<_>>(), Rabin64::new_with_polynom(6, &POLYNOM));
        for end in 1..=all.len() {
            rabin.slide(all[end - 1]);
            let window = all[end.saturating_sub(WINDOW_BYTES)..end].iter();
            let remainder = window.fold(0, |rest: Polynom64, byte| (rest << 8 | u64::from(*byte)).modulo(&POLYNOM));
            assert_eq!(rabin.hash, remainder, "after {end} bytes");
        }
    }

    /// The values are from `rustic_cdc` 0.3.1, which wrote the snapshots of released versions.
    #[test]
    fn fingerprints_after_a_reset_are_those_of_the_original() {
        let mut rabin = Rabin64::new_with_polynom(6, &POLYNOM);
        let mut seen = Vec::new();
        for skipped in [0, 1_000] {
            let mut bytes = bytes().skip(skipped);
            assert_eq!(rabin.reset_and_prefill_window(&mut bytes), 63);
            seen.push(rabin.hash);
            for count in [1, 1, 200] {
                bytes.by_ref().take(count).for_each(|byte| rabin.slide(byte));
                seen.push(rabin.hash);
            }
        }
        let expected = [
            0xc98dc5a8b3f34,
            0x3497810c812d,
            0x1123e98f0ce602,
            0x749970a51aa59,
            0x386097d388dd6,
            0x8e1aa969e4a8d,
            0xf890ac9d25bb5,
            0xe6eb76afbcf40,
        ];
        assert_eq!(seen, expected);
    }
}
