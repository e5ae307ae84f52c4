//! Joins CRC32C checksums without reading the data again. The CRC crates take longer for that than for a 128 KiB batch.
//!
//! A checksum is a polynomial over GF(2) with its lowest term in bit 31. Appending n bytes multiplies it by x^(8n).

const POLYNOMIAL: u32 = 0x82f6_3b78;

/// x^(8 · 2^i) at index i.
const POWERS: [u32; 32] = {
    let (mut powers, mut at) = ([1 << (31 - 8); 32], 1);
    while at < powers.len() {
        powers[at] = multiply(powers[at - 1], powers[at - 1]);
        at += 1;
    }
    powers
};

const fn multiply(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= b * (a >> 31);
        a <<= 1;
        b = (b >> 1) ^ (POLYNOMIAL * (b & 1));
    }
    product
}

/// The checksum of two consecutive byte strings, given theirs and the length of the second.
pub(crate) fn join(first: u32, second: u32, second_len: u32) -> u32 {
    let powers = POWERS.iter().enumerate().filter(|(bit, _)| (second_len >> bit) & 1 == 1);
    powers.fold(first, |crc, (_, power)| multiply(*power, crc)) ^ second
}

#[cfg(test)]
mod tests {
    use crc32c::{crc32c, crc32c_combine};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn joined_checksums_equal_that_of_the_whole(a: Vec<u8>, b: Vec<u8>, len: u32) {
            let (first, second) = (crc32c(&a), crc32c(&b));
            prop_assert_eq!(super::join(first, second, b.len() as u32), crc32c(&[a, b].concat()));
            prop_assert_eq!(super::join(first, second, len.max(1)), crc32c_combine(first, second, len.max(1) as usize));
        }
    }
}
