//! CRC32C arithmetic: joins checksums without reading the data again, and locates a damaged byte.
//!
//! A checksum is a polynomial over GF(2) with its lowest term in bit 31. Appending n bytes multiplies it by x^(8n).

use crc_fast::crc32_iscsi;

const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;
/// The longest inputs in which [`correct`] changes a byte, and a single bit. At these lengths it mistakes one in 2,000
/// larger damages for such an error; at 100 bytes, one in 160,000.
const MAX_BYTE_CORRECTION_BYTES: usize = 8 << 10;
const MAX_BIT_CORRECTION_BYTES: usize = 256 << 10;

/// x^(8 · n · 256^i) at index `[i][n]`.
static POWERS: [[u32; 256]; 4] = {
    let mut powers = [[ONE; 256]; 4];
    let mut step = ONE >> 8;
    let mut digit = 0;
    while digit < powers.len() {
        let mut n = 1;
        while n < 256 {
            powers[digit][n] = multiply(powers[digit][n - 1], step);
            n += 1;
        }
        step = multiply(powers[digit][255], step);
        digit += 1;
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

/// The checksum of two consecutive byte strings, given theirs and the length of the second. The CRC crates take longer
/// for this than for a 128 KiB batch.
pub(crate) fn join(first: u32, second: u32, second_len: u32) -> u32 {
    let digits = POWERS.iter().zip(second_len.to_le_bytes());
    digits.fold(first, |crc, (powers, digit)| multiply(powers[usize::from(digit)], crc)) ^ second
}

/// Corrects at most one byte of `bytes` or of their `checksum`, and returns the right checksum. Changes nothing and
/// returns `None` if the damage is larger.
pub(crate) fn correct(bytes: &mut [u8], checksum: u32) -> Option<u32> {
    let computed = crc32_iscsi(bytes);
    if differing_bytes(&computed.to_le_bytes(), &checksum.to_le_bytes()) <= 1 {
        return Some(computed);
    }
    if bytes.len() > MAX_BIT_CORRECTION_BYTES {
        return None;
    }

    // The checksums differ by the error times x^8 for each byte from the damaged one on.
    let may_change_byte = bytes.len() <= MAX_BYTE_CORRECTION_BYTES;
    let mut difference = computed ^ checksum;
    for byte in bytes.iter_mut().rev() {
        difference = (0..8).fold(difference, |value, _| divide_by_x(value));
        if let Ok(error) = u8::try_from(difference)
            && (may_change_byte || error.is_power_of_two())
        {
            *byte ^= error;
            return Some(checksum);
        }
    }
    None
}

fn divide_by_x(value: u32) -> u32 {
    let lowest_term = value >> 31;
    ((value ^ (POLYNOMIAL * lowest_term)) << 1) | lowest_term
}

/// Compares up to the end of the shorter slice.
pub(crate) fn differing_bytes(first: &[u8], second: &[u8]) -> usize {
    first.iter().zip(second).filter(|(a, b)| a != b).count()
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
