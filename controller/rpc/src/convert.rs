//! Conversion between metadata types and protobuf messages. The macros derive both directions from one declaration.
//!
//! Each side of `<=>` serves as a pattern in one direction and as an expression in the other, so a field or variant
//! that a declaration omits is a compile error. `field as "text"` names a number in the error if it is out of range.

use std::collections::BTreeMap;

use crate::DecodeError;

/// A type whose protobuf representation is `P`.
pub(crate) trait Convert<P>: Sized {
    fn to_pb(&self) -> P;
    fn from_pb(pb: P) -> Result<Self, DecodeError>;
}

macro_rules! unchanged {
    ($($type:ty),*) => {
        $(impl Convert<$type> for $type {
            fn to_pb(&self) -> $type {
                self.to_owned()
            }

            fn from_pb(value: $type) -> Result<Self, DecodeError> {
                Ok(value)
            }
        })*
    };
}

unchanged!(bool, i32, i64, u32, u64, String);

macro_rules! widened {
    ($($type:ty => $wide:ty),*) => {
        $(impl Convert<$wide> for $type {
            fn to_pb(&self) -> $wide {
                (*self).into()
            }

            fn from_pb(value: $wide) -> Result<Self, DecodeError> {
                value.try_into().map_err(|_| DecodeError::Unknown("number"))
            }
        })*
    };
}

widened!(i8 => i32, i16 => i32, u16 => u32, i32 => i64);

impl<P, T: Convert<P>> Convert<P> for Box<T> {
    fn to_pb(&self) -> P {
        T::to_pb(self)
    }

    fn from_pb(pb: P) -> Result<Self, DecodeError> {
        T::from_pb(pb).map(Box::new)
    }
}

impl<P, T: Convert<P>> Convert<Option<P>> for Option<T> {
    fn to_pb(&self) -> Option<P> {
        self.as_ref().map(T::to_pb)
    }

    fn from_pb(pb: Option<P>) -> Result<Self, DecodeError> {
        pb.map(T::from_pb).transpose()
    }
}

impl<P, T: Convert<P>> Convert<Vec<P>> for Vec<T> {
    fn to_pb(&self) -> Vec<P> {
        self.iter().map(T::to_pb).collect()
    }

    fn from_pb(pb: Vec<P>) -> Result<Self, DecodeError> {
        pb.into_iter().map(T::from_pb).collect()
    }
}

impl<P, K: Clone + Ord, V: Clone> Convert<Vec<P>> for BTreeMap<K, V>
where
    (K, V): Convert<P>,
{
    fn to_pb(&self) -> Vec<P> {
        self.iter().map(|(key, value)| (key.clone(), value.clone()).to_pb()).collect()
    }

    fn from_pb(pb: Vec<P>) -> Result<Self, DecodeError> {
        pb.into_iter().map(<(K, V)>::from_pb).collect()
    }
}

/// Replaces each variable with its decoded value, or returns the error.
macro_rules! decode_fields {
    ($($field:ident $(as $what:literal)?),*) => {
        $(let $field = (Convert::from_pb($field)$(.map_err(|_| DecodeError::Unknown($what)))?)?;)*
    };
}

/// Maps a type to a message.
///
/// ```text
/// Name { a, b } <=> Message                a struct with the message's field names
/// Name { a, b } <=> Message { x: a, b }    a struct with other field names
/// (a: A) <=> Message                       a value that is the message's only field
/// (a: A, b: B) <=> Message                 a tuple
/// impl Type, [a, b], [pattern] <=> Message { a, b }
/// ```
macro_rules! message {
    (impl $type:ty, [$($field:ident $(as $what:literal)?),*], [$($value:tt)*] <=> $pb:ident $layout:tt) => {
        impl Convert<pb::$pb> for $type {
            fn to_pb(&self) -> pb::$pb {
                let $($value)* = self;
                $(let $field = Convert::to_pb($field);)*
                pb::$pb $layout
            }

            fn from_pb(pb::$pb $layout: pb::$pb) -> Result<Self, DecodeError> {
                $crate::convert::decode_fields!($($field $(as $what)?),*);
                Ok($($value)*)
            }
        }
    };
    ($name:ident { $($field:ident $(as $what:literal)?),* } <=> $pb:ident) => {
        message!($name { $($field $(as $what)?),* } <=> $pb { $($field),* });
    };
    ($name:ident { $($field:ident $(as $what:literal)?),* } <=> $pb:ident $layout:tt) => {
        message!(impl $name, [$($field $(as $what)?),*], [$name { $($field),* }] <=> $pb $layout);
    };
    (($field:ident: $type:ty) <=> $pb:ident) => {
        message!(impl $type, [$field], [$field] <=> $pb { $field });
    };
    (($($field:ident: $type:ty $(as $what:literal)?),*) <=> $pb:ident) => {
        message!(impl ($($type),*), [$($field $(as $what)?),*], [($($field),*)] <=> $pb { $($field),* });
    };
}

/// Maps an enum to a `oneof`, which the error calls `$missing` if it is unset. The optional `to_pb` and `from_pb` blocks
/// hold the match arms of irregular variants.
macro_rules! oneof {
    (
        $name:ident <=> $pb:ident, $missing:literal;
        $($variant:ident $({ $($field:ident $(as $what:literal)?),* })? $(($inner:ident))? <=> $case:ident $layout:tt,)*
        $(; to_pb { $($to_pb:tt)* } from_pb { $($from_pb:tt)* })?
    ) => {
        impl Convert<Option<$pb>> for $name {
            fn to_pb(&self) -> Option<$pb> {
                Some(match self {
                    $($name::$variant $({ $($field),* })? $(($inner))? => {
                        $($(let $field = Convert::to_pb($field);)*)?
                        $(let $inner = Convert::to_pb($inner);)?
                        $pb::$case $layout
                    })*
                    $($($to_pb)*)?
                })
            }

            fn from_pb(case: Option<$pb>) -> Result<Self, DecodeError> {
                Ok(match case.ok_or(DecodeError::Unknown($missing))? {
                    $($pb::$case $layout => {
                        $crate::convert::decode_fields!($($($field $(as $what)?),*)? $($inner)?);
                        $name::$variant $({ $($field),* })? $(($inner))?
                    })*
                    $($($from_pb)*)?
                })
            }
        }
    };
}

/// Allows a type in a message field that must be set, although protobuf makes it optional.
macro_rules! required {
    ($type:ty, $pb:ident, $what:literal) => {
        impl Convert<Option<pb::$pb>> for $type {
            fn to_pb(&self) -> Option<pb::$pb> {
                Some(Convert::<pb::$pb>::to_pb(self))
            }

            fn from_pb(field: Option<pb::$pb>) -> Result<Self, DecodeError> {
                Self::from_pb(field.ok_or(DecodeError::Unknown($what))?)
            }
        }
    };
}

/// Maps an enum to the protobuf enum that has the same name and variants.
macro_rules! enumeration {
    ($name:ident { $($variant:ident),* }, $what:literal) => {
        impl Convert<i32> for $name {
            fn to_pb(&self) -> i32 {
                match self {
                    $($name::$variant => pb::$name::$variant.into(),)*
                }
            }

            fn from_pb(number: i32) -> Result<Self, DecodeError> {
                match pb::$name::try_from(number) {
                    $(Ok(pb::$name::$variant) => Ok($name::$variant),)*
                    Err(_) => Err(DecodeError::Unknown($what)),
                }
            }
        }
    };
}

/// Maps an enum to its code in Kafka's protocol.
macro_rules! kafka_code {
    ($name:ident, $what:literal) => {
        impl Convert<i32> for $name {
            fn to_pb(&self) -> i32 {
                self.code().into()
            }

            fn from_pb(code: i32) -> Result<Self, DecodeError> {
                code.try_into().ok().and_then(Self::from_code).ok_or(DecodeError::Unknown($what))
            }
        }
    };
}

pub(crate) use {decode_fields, enumeration, kafka_code, message, oneof, required};
