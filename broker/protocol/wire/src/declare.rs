//! Makes an API of structs that `millrace_schema::structure!` declared.

use anyhow::{Result, ensure};
use millrace_schema::{Format, Output, Reader, Value};

use crate::kp::protocol::VersionRange;
use crate::kp::protocol::buf::{ByteBuf, ByteBufMut};
use crate::layouts::Schema;

/// An API that this crate declares, instead of `kafka-protocol`.
#[derive(Debug)]
pub(crate) struct Api {
    pub name: &'static str,
    pub versions: VersionRange,
    pub schema: Schema,
}

/// Implements `kafka-protocol`'s traits and defines `APIS`. A line is
/// `name: request => response, key, versions, first flexible version;`
macro_rules! apis {
    ($($name:ident: $request:ident => $response:ident, $key:expr, $min:literal..=$max:literal, $flexible:literal;)*) => {
        pub(crate) static APIS: &[$crate::declare::Api] = &[$($crate::declare::Api {
            name: stringify!($name),
            versions: $crate::kp::protocol::VersionRange { min: $min, max: $max },
            schema: $crate::layouts::Schema { api_key: $key, flexible_from: $flexible, fields: $request::FIELDS },
        }),*];

        $($crate::declare::message!($request, $min..=$max, $flexible, |version| 1 + i16::from(version >= $flexible));
        // Any client must be able to read the header of an ApiVersions response (KIP-511).
        $crate::declare::message!($response, $min..=$max, $flexible, |version| {
            i16::from(version >= $flexible && $key != $crate::kp::messages::ApiKey::ApiVersions as i16)
        });

        impl $crate::kp::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        })*
    };
}

/// `$header` is the header version for the message's `$version`.
macro_rules! message {
    ($name:ident, $min:literal..=$max:literal, $flexible:literal, |$version:ident| $header:expr) => {
        const _: () = {
            use $crate::declare::{decode, encode, format};
            use $crate::kp::protocol::buf::{ByteBuf, ByteBufMut};
            use $crate::kp::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};

            impl Message for $name {
                const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version($version: i16) -> i16 {
                    $header
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
                    format(Self::VERSIONS, $flexible, version).map(|format| encode(self, buf, format))
                }

                fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                    format(Self::VERSIONS, $flexible, version).map(|format| millrace_schema::Value::size(self, format))
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<Self> {
                    decode(buf, format(Self::VERSIONS, $flexible, version)?)
                }
            }
        };
    };
}

pub(crate) use {apis, message};

pub(crate) fn format(versions: VersionRange, flexible_from: i16, version: i16) -> Result<Format> {
    ensure!((versions.min..=versions.max).contains(&version), "there is no version {version} of this message");
    Ok(Format { version, flexible: version >= flexible_from })
}

struct Buffer<'a, B>(&'a mut B);

impl<B: ByteBufMut> Output for Buffer<'_, B> {
    fn write(&mut self, bytes: &[u8]) {
        self.0.put_slice(bytes);
    }
}

pub(crate) fn encode<B: ByteBufMut>(message: &impl Value, buf: &mut B, format: Format) {
    message.put(&mut Buffer(buf), format);
}

pub(crate) fn decode<M: Value, B: ByteBuf>(buf: &mut B, format: Format) -> Result<M> {
    let len = buf.remaining();
    let mut reader = Reader::new(buf.peek_bytes(0..len));
    let message = M::get(&mut reader, format)?;
    buf.advance(len - reader.remaining());
    Ok(message)
}
