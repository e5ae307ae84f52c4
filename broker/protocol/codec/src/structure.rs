//! The macro that declares a struct of a message or record.

/// Declares structs and implements [`crate::Value`] for them. A field is
/// `name: Type [first version, last version] as tag = default`, where all parts after the type are optional. Tagged
/// fields must be in ascending order. `Name via read_untagged { … }` stops decoding before the tagged fields.
#[macro_export]
macro_rules! structure {
    ($($(#[$doc:meta])* $name:ident $(via $read:ident)? {
        $($(#[$about:meta])* $field:ident: $type:ty $([$first:literal $(, $last:literal)?])? $(as $tag:literal)?
            $(= $default:expr)?,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            $($(#[$about])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::first!($($default,)? Default::default()),)* }
            }
        }

        impl $name {
            pub const FIELDS: &'static [$crate::layout::Field] = &[$(
                $crate::layout::Field::new(
                    <$type as $crate::Value>::KIND,
                    $crate::first!($($first,)? 0),
                    $crate::first!($($($last,)?)? $crate::layout::LAST),
                )$(.tagged($tag))?
            ),*];
        }

        impl $crate::Value for $name {
            const KIND: $crate::layout::Kind = $crate::layout::Kind::Group(Self::FIELDS);
            const ARRAY: $crate::layout::Kind = $crate::layout::Kind::Array(Self::FIELDS);
            const NULLABLE: $crate::layout::Kind = $crate::layout::Kind::Optional(Self::FIELDS);

            fn put(&self, out: &mut dyn $crate::Output, format: $crate::Format) {
                let mut writer = $crate::StructWriter::new(Self::FIELDS, out, format);
                $(writer.field(&self.$field, || $crate::first!($($default,)? Default::default()));)*
                writer.finish();
            }

            fn get(reader: &mut $crate::Reader, format: $crate::Format) -> $crate::value::Result<Self> {
                let mut value = Self::default();
                let read = $crate::first!($($crate::$read,)? $crate::read_struct);
                read(Self::FIELDS, &mut [$(&mut value.$field),*], reader, format)?;
                Ok(value)
            }
        }
    )*};
}

/// The first of its arguments.
#[doc(hidden)]
#[macro_export]
macro_rules! first {
    ($first:expr $(, $rest:expr)*) => {
        $first
    };
}

use std::slice::Iter;

use crate::codec::Reader;
use crate::layout::Field;
use crate::value::{Format, Output, Result, Value, put_varint};

/// Encodes the fields of a struct in the order of its layout.
#[doc(hidden)]
pub struct StructWriter<'a> {
    layout: Iter<'static, Field>,
    out: &'a mut dyn Output,
    format: Format,
    tag_count: usize,
    tagged: Vec<u8>,
}

impl<'a> StructWriter<'a> {
    pub fn new(layout: &'static [Field], out: &'a mut dyn Output, format: Format) -> Self {
        Self { layout: layout.iter(), out, format, tag_count: 0, tagged: Vec::new() }
    }

    pub fn field<T: Value + PartialEq>(&mut self, value: &T, default: fn() -> T) {
        match self.layout.next().filter(|field| field.in_version(self.format.version)).map(|field| field.tag) {
            Some(None) => value.put(self.out, self.format),
            Some(Some(tag)) if *value != default() => {
                self.tag_count += 1;
                put_varint(&mut self.tagged, tag as usize);
                put_varint(&mut self.tagged, value.size(self.format));
                value.put(&mut self.tagged, self.format);
            }
            _ => {}
        }
    }

    pub fn finish(self) {
        if self.format.flexible {
            put_varint(self.out, self.tag_count);
            self.out.write(&self.tagged);
        }
    }
}

/// A field that decoding overwrites.
#[doc(hidden)]
pub trait Slot {
    fn read(&mut self, reader: &mut Reader, format: Format) -> Result<()>;
}

impl<T: Value> Slot for T {
    fn read(&mut self, reader: &mut Reader, format: Format) -> Result<()> {
        T::get(reader, format).map(|value| *self = value)
    }
}

/// Decodes the fields of a struct. `slots` are in the order of `layout`.
#[doc(hidden)]
pub fn read_struct(layout: &[Field], slots: &mut [&mut dyn Slot], reader: &mut Reader, format: Format) -> Result<()> {
    read_untagged(layout, slots, reader, format)?;
    if format.flexible {
        reader.tagged(|tag, bytes| read_fields(layout, slots, Some(tag), &mut Reader::new(bytes), format))?;
    }
    Ok(())
}

/// Like [`read_struct`], but leaves the tagged fields unread.
#[doc(hidden)]
pub fn read_untagged(layout: &[Field], slots: &mut [&mut dyn Slot], reader: &mut Reader, format: Format) -> Result<()> {
    read_fields(layout, slots, None, reader, format)
}

fn read_fields(
    layout: &[Field],
    slots: &mut [&mut dyn Slot],
    tag: Option<u32>,
    reader: &mut Reader,
    format: Format,
) -> Result<()> {
    for (field, slot) in layout.iter().zip(slots) {
        if field.tag == tag && field.in_version(format.version) {
            slot.read(reader, format)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Format, Reader, Value};

    structure! {
        Inner { port: u16, }
        Outer {
            name: String [0, 1],
            epoch: i32 [1] = -1,
            inner: Option<Inner>,
            items: Option<Vec<i8>>,
            time: i64 [2] as 3 = -1,
        }
    }

    #[test]
    fn each_version_has_its_fields_and_lengths() {
        let value = Outer { name: "a".into(), epoch: 7, inner: Some(Inner { port: 9 }), items: None, time: 5 };
        let cases: [(i16, &[u8], Outer); 2] = [
            (0, &[0, 1, b'a', 1, 0, 9, 255, 255, 255, 255], Outer { epoch: -1, time: -1, ..value.clone() }),
            (
                2,
                &[0, 0, 0, 7, 1, 0, 9, 0, 0, 1, 3, 8, 0, 0, 0, 0, 0, 0, 0, 5],
                Outer { name: "".into(), ..value.clone() },
            ),
        ];
        for (version, bytes, decoded) in cases {
            let (format, mut out) = (Format { version, flexible: version >= 2 }, Vec::new());
            value.put(&mut out, format);
            assert_eq!((&out[..], value.size(format)), (bytes, bytes.len()));
            let get = |len: usize| Outer::get(&mut Reader::new(bytes[..len].to_vec().into()), format);
            assert_eq!(get(bytes.len()), Ok(decoded));
            assert!((0..bytes.len()).all(|len| get(len).is_err()));
        }
    }
}
