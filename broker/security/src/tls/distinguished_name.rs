//! Formats distinguished names as Java does (`X500Principal.getName`, RFC 2253), because the ACLs and `super.users` of
//! existing clusters use that form.

use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// Attribute types with an RFC 2253 keyword. All others are written as OIDs.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// Formats the name with its most specific RDN first.
pub fn java_name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> =
        name.iter_rdn().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let value = attribute.attr_value();
    match (keyword, decode(value.tag(), value.as_bytes())) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        (keyword, _) => format!("{}=#{}", keyword.unwrap_or(&oid), hex(&value.to_der_vec().unwrap_or_default())),
    }
}

/// `None` for a value that is formatted as hex. Java replaces invalid characters instead, which merges distinct names.
fn decode(tag: Tag, bytes: &[u8]) -> Option<String> {
    match tag {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::GeneralString => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            units.iter().map(|unit| char::from_u32(u16::from_be_bytes(*unit).into())).collect()
        }
        _ => None,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Escapes special characters, and leading and trailing whitespace.
fn escaped(value: &str) -> String {
    let is_space = |c: char| c == ' ' || c == '\r';
    let inner = value.trim_matches(is_space);
    let lead = value.len() - value.trim_start_matches(is_space).len();
    let mut text = String::with_capacity(value.len());

    for (at, c) in value.char_indices() {
        let is_outside = at < lead || at >= lead + inner.len();
        match c {
            '\0' => text.push_str("\\00"),
            _ if is_outside || ",=+<>#;\"\\".contains(c) => text.extend(['\\', c]),
            _ => text.push(c),
        }
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The texts are those of `X500Principal` in JDK 25.
    #[test]
    fn each_string_type_has_javas_encoding() {
        for (tag, bytes, expected) in [
            (Tag::BmpString, &b"\0s\0_\0v"[..], Some("s_v")),
            (Tag::TeletexString, b"M\xfcller", Some("Müller")),
            (Tag::TeletexString, b"M\xc3\xbcller", Some("MÃ¼ller")),
            (Tag::Ia5String, b"M\xfc", Some("Mü")),
            (Tag::UniversalString, b"\0\0\0a", None),
            (Tag::BmpString, b"\xd8\x3d", None),
            (Tag::BmpString, b"\0a\0", None),
            (Tag::Utf8String, b"M\xfc", None),
        ] {
            assert_eq!(decode(tag, bytes).as_deref(), expected, "{tag} {bytes:?}");
        }
    }
}
