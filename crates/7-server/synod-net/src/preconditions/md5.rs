//! MD5 (RFC 1321), only for detecting damage in transit.

use std::sync::LazyLock;

pub(super) struct Md5 {
    state: [u32; 4],
    /// The incomplete block, of which `size_bytes % 64` bytes are filled.
    block: [u8; 64],
    size_bytes: u64,
}

impl Md5 {
    pub fn new() -> Self {
        Md5 {
            state: [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476],
            block: [0; 64],
            size_bytes: 0,
        }
    }

    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let free = &mut self.block[(self.size_bytes % 64) as usize..];
            let (head, rest) = bytes.split_at(bytes.len().min(free.len()));
            free[..head.len()].copy_from_slice(head);
            self.size_bytes += head.len() as u64;
            if self.size_bytes.is_multiple_of(64) {
                self.compress();
            }
            bytes = rest;
        }
    }

    pub fn finish(mut self) -> Vec<u8> {
        let size_bits = self.size_bytes.wrapping_mul(8);
        self.update(&[0x80]);
        while self.size_bytes % 64 != 56 {
            self.update(&[0]);
        }
        self.update(&size_bits.to_le_bytes());
        self.state.map(u32::to_le_bytes).concat()
    }

    fn compress(&mut self) {
        let (words, _) = self.block.as_chunks::<4>();
        let [mut a, mut b, mut c, mut d] = self.state;
        for (step, sine) in SINES.iter().enumerate() {
            let (mixed, word, shifts) = match step / 16 {
                0 => ((b & c) | (!b & d), step, [7, 12, 17, 22]),
                1 => ((b & d) | (c & !d), 5 * step + 1, [5, 9, 14, 20]),
                2 => (b ^ c ^ d, 3 * step + 5, [4, 11, 16, 23]),
                _ => (c ^ (b | !d), 7 * step, [6, 10, 15, 21]),
            };
            let word = u32::from_le_bytes(words[word % 16]);
            let sum = a.wrapping_add(mixed).wrapping_add(word).wrapping_add(*sine);
            (a, b, c, d) = (d, b.wrapping_add(sum.rotate_left(shifts[step % 4])), b, c);
        }
        for (total, part) in self.state.iter_mut().zip([a, b, c, d]) {
            *total = total.wrapping_add(part);
        }
    }
}

/// The table of section 3.4.
static SINES: LazyLock<[u32; 64]> = LazyLock::new(|| {
    std::array::from_fn(|step| ((step as f64 + 1.0).sin().abs() * 4_294_967_296.0) as u32)
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_right_on_both_sides_of_a_block_boundary() {
        for (size, expected) in [
            (0, "d41d8cd98f00b204e9800998ecf8427e"),
            (55, "ef1772b6dff9a122358552954ad0df65"),
            (56, "3b0c8ac703f828b04c6c197006d17218"),
            (64, "014842d480b571495a4a0363793f7367"),
            (1000, "cabe45dcc9ae5b66ba86600cca6b8ba8"),
        ] {
            let mut md5 = Md5::new();
            vec![b'a'; size].chunks(70).for_each(|chunk| md5.update(chunk));
            let sum = u128::from_be_bytes(md5.finish().try_into().unwrap());
            assert_eq!(format!("{sum:032x}"), expected);
        }
    }
}
