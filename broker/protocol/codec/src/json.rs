//! The records of the internal topics as JSON, for people to read.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;

use crate::tagged::{Explicit, LenientUuid, Nullable};
use crate::value::Uuid;

pub trait ToJson {
    /// Appends the JSON text.
    fn write_json(&self, out: &mut String);
}

/// As [`structure!`](macro@crate::structure), and implements [`ToJson`].
#[macro_export]
macro_rules! record_structure {
    ($($name:ident $(via $read:ident)? {
        $($field:ident: $type:ty $([$first:literal $(, $last:literal)?])? $(as $tag:literal)? $(= $default:expr)?,)*
    })*) => {$(
        $crate::structure! {
            $name $(via $read)? { $($field: $type $([$first $(, $last)?])? $(as $tag)? $(= $default)?,)* }
        }

        impl $crate::json::ToJson for $name {
            fn write_json(&self, out: &mut String) {
                $crate::json::write_object(out, &[$((stringify!($field), &self.$field)),*]);
            }
        }
    )*};
}

/// The names must need no escapes.
pub fn write_object(out: &mut String, members: &[(&str, &dyn ToJson)]) {
    out.push('{');
    for (index, (name, value)) in members.iter().enumerate() {
        out.extend([if index == 0 { "\"" } else { ",\"" }, name, "\":"]);
        value.write_json(out);
    }
    out.push('}');
}

macro_rules! scalars {
    ($($type:ty),*) => {
        $(impl ToJson for $type {
            fn write_json(&self, out: &mut String) {
                out.push_str(&serde_json::to_string(self).unwrap_or_default());
            }
        })*
    };
}

scalars!(bool, i8, i16, u16, i32, i64, String, &str);

impl ToJson for Bytes {
    fn write_json(&self, out: &mut String) {
        STANDARD.encode(self).write_json(out);
    }
}

/// As Kafka prints a topic id.
impl ToJson for Uuid {
    fn write_json(&self, out: &mut String) {
        URL_SAFE_NO_PAD.encode(self).write_json(out);
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn write_json(&self, out: &mut String) {
        out.push('[');
        for (index, item) in self.iter().enumerate() {
            out.push_str(if index == 0 { "" } else { "," });
            item.write_json(out);
        }
        out.push(']');
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn write_json(&self, out: &mut String) {
        match self {
            Some(value) => value.write_json(out),
            None => out.push_str("null"),
        }
    }
}

impl<T: ToJson> ToJson for Explicit<T> {
    fn write_json(&self, out: &mut String) {
        self.0.write_json(out);
    }
}

impl<T: ToJson> ToJson for Nullable<T> {
    fn write_json(&self, out: &mut String) {
        self.0.write_json(out);
    }
}

impl ToJson for LenientUuid {
    fn write_json(&self, out: &mut String) {
        self.0.write_json(out);
    }
}
