//! Splits an input into the records of a coordinator's log.
//!
//! ```text
//! (key length:u8 │ value length:u8, 0 for a tombstone │ key │ value)*
//! ```

use bytes::{Buf, Bytes};

pub fn split(input: &[u8]) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
    let mut input = Bytes::copy_from_slice(input);
    std::iter::from_fn(move || {
        let lengths = [input.try_get_u8().ok()?, input.try_get_u8().ok()?];
        let [key, value] = lengths.map(|len| input.split_to(input.len().min(len.into())));
        Some((key, Some(value).filter(|value| !value.is_empty())))
    })
}
