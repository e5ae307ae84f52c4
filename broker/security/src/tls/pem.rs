//! Parses PEM as Kafka does (KIP-651). In the value of a setting, line breaks may be spaces or missing.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// One `-----BEGIN …-----` block.
pub struct Section {
    /// For example `CERTIFICATE`.
    pub label: String,
    /// Set for legacy encryption, which puts header lines before the data.
    pub has_headers: bool,
    pub der: Vec<u8>,
}

/// Parses all sections, in order.
///
/// # Errors
/// A message to append to the name of the file or setting.
pub fn sections(text: &str) -> Result<Vec<Section>, String> {
    const BEGIN: &str = "-----BEGIN ";
    const DASHES: &str = "-----";
    let mut found = Vec::new();
    let mut rest = text;

    while let Some(at) = rest.find(BEGIN) {
        rest = &rest[at + BEGIN.len()..];
        let broken = |label: &str| format!("the PEM section {label} has no END line or is not valid Base64");
        let (label, after) = rest.split_once(DASHES).ok_or_else(|| broken("at the end"))?;
        let end = format!("{DASHES}END {label}{DASHES}");
        let (body, after) = after.split_once(&end).ok_or_else(|| broken(label))?;
        let has_headers = body.contains(':');
        let data: String = body.chars().filter(|c| !c.is_ascii_whitespace()).collect();
        let der = if has_headers { Vec::new() } else { STANDARD.decode(data).map_err(|_| broken(label))? };
        found.push(Section { label: label.to_owned(), has_headers, der });
        rest = after;
    }

    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_do_not_matter() {
        for text in [
            "text\n-----BEGIN A B-----\nAQID\nBA==\n-----END A B-----\n-----BEGIN C-----\nAA==\n-----END C-----",
            "-----BEGIN A B----- AQID BA== -----END A B----- -----BEGIN C-----AA==-----END C-----",
        ] {
            let found = sections(text).unwrap();
            let all: Vec<_> = found.iter().map(|s| (s.label.as_str(), s.der.as_slice())).collect();
            assert_eq!(all, [("A B", &[1, 2, 3, 4][..]), ("C", &[0])]);
        }
        for broken in ["-----BEGIN A-----\nAQID", "-----BEGIN A-----\n%\n-----END A-----", "-----BEGIN "] {
            assert!(sections(broken).is_err(), "{broken}");
        }
    }
}
