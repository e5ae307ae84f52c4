//! The paths and signatures of earlier releases.

pub(crate) mod in_codec {
    use bytes::BufMut;

    use crate::codec::put_string;

    pub fn put_nullable_string(out: &mut impl BufMut, text: Option<&str>) {
        match text {
            Some(text) => put_string(out, text),
            None => out.put_i16(-1),
        }
    }
}
