//! The declarations that the generated files use.

/// Declares a structure. The options in brackets are fields of `Structure` and of `Member`.
/// It has no `Debug`, because URLs and properties can hold secrets.
macro_rules! structure {
    ($type:ident $([$($option:ident: $setting:expr),*])? {
        $($field:ident: $field_type:ty = $name:literal $([$($rule:ident: $value:expr),*])?,)*
    }) => {
        #[derive(Clone, Default, PartialEq)]
        pub struct $type {
            $(pub $field: $field_type,)*
        }

        const _: () = {
            use serde::de::{Deserialize, MapAccess, SeqAccess, Visitor};
            use $crate::decode::{Decode, Place, Seed, unvalidated};
            use $crate::structure::{Reader, Structure, from_empty_list};

            #[allow(clippy::needless_update, reason = "only some declarations give every option")]
            static STRUCTURE: Structure = Structure {
                members: &[$(
                    $crate::structure::Member { name: $name, $($($rule: $value,)*)? ..$crate::structure::Member::PLAIN }
                ),*],
                $($($option: $setting,)*)?
                ..Structure::PLAIN
            };

            impl Decode for $type {
                const EXPECTED: &'static str = "an object";

                fn decode<'de, D: serde::Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
                    deserializer.deserialize_struct(stringify!($type), &[], place.seed::<Self>())
                }
            }

            impl serde::Serialize for $type {
                #[allow(unused_mut, reason = "some structures have no members")]
                fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    use serde::ser::SerializeStruct;

                    let mut count = 0;
                    $(
                        let $field = STRUCTURE.writes($name, &self.$field);
                        count += usize::from($field);
                    )*

                    let mut members = serializer.serialize_struct(stringify!($type), count)?;
                    $(if $field {
                        members.serialize_field($name, &self.$field)?;
                    })*
                    members.end()
                }
            }

            impl<'de> Deserialize<'de> for $type {
                fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                    unvalidated(deserializer)
                }
            }

            impl<'de> Visitor<'de> for Seed<'_, $type> {
                type Value = $type;

                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str($type::EXPECTED)
                }

                fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<$type, A::Error> {
                    from_empty_list(list)
                }

                fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<$type, A::Error> {
                    let reader = Reader { structure: &STRUCTURE, place: self.place };
                    $(let mut $field = None;)*
                    while let Some(member) = reader.next_member(&mut map)? {
                        match member.name {
                            $($name => $field = reader.value(&mut map, member)?,)*
                            _ => {}
                        }
                    }
                    Ok($type { $($field: reader.finish::<$field_type, A::Error>($name, $field)?,)* })
                }
            }
        };
    };
}

/// Declares an enum. `Default` is the first value, which need not be AWS's default.
macro_rules! enumeration {
    ($type:ident { $($variant:ident = $name:literal,)* }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type {
            $($variant,)*
        }

        impl $type {
            pub const VALUES: &'static [$type] = &[$($type::$variant),*];
            pub const NAMES: &'static [&'static str] = &[$($name),*];

            pub fn as_str(self) -> &'static str {
                Self::NAMES[self as usize]
            }

            pub fn parse(name: &str) -> Option<$type> {
                match name {
                    $($name => Some($type::$variant),)*
                    _ => None,
                }
            }
        }

        impl Default for $type {
            fn default() -> $type {
                Self::VALUES[0]
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $crate::decode::unvalidated(deserializer)
            }
        }

        impl $crate::decode::Decode for $type {
            const EXPECTED: &'static str = "a string";

            fn decode<'de, D>(deserializer: D, place: $crate::decode::Place<'_>) -> Result<Self, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                $crate::types::decode_enum(deserializer, place, Self::NAMES, Self::VALUES)
            }
        }
    };
}

macro_rules! operations {
    ($signing_name:literal; $($input:ident -> $output:ident = $route:expr;)*) => {$(
        impl $crate::operation::Operation for $input {
            type Output = $output;

            const SIGNING_NAME: &'static str = $signing_name;
            const ROUTE: $crate::operation::Route = $route;
        }
    )*};
}

macro_rules! patterns {
    ($($name:ident = $text:literal;)*) => {
        $(static $name: $crate::bounds::Pattern = $crate::bounds::Pattern::new($text);)*

        /// AWS's patterns may use look-around, which `regex` lacks.
        #[test]
        fn patterns_compile() {
            $(assert!($name.regex().is_some(), "{}", $text);)*
        }
    };
}
