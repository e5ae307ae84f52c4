//! Quotes the parts of a COPY statement. Nothing in them can end the statement or start a comment.

use regex::Regex;

const IDENTIFIER: &str = r#"\s*(?:"((?:[^"\x00]|"")+)"|([\w$#]+))\s*"#;
/// Words, numbers and literals. A backslash before a quote is refused, because servers differ on whether it escapes it.
const OPTIONS: &str = r"^(?:[A-Za-z0-9_.,\s]|'(?:[^'\\\x00]|\\[^'\x00])*')*$";

/// Quotes a list of identifiers, such as `schema.table` or `a, "B c"`. SQL folds unquoted ones to lower case.
pub fn identifiers(member: &str, text: &str, separator: char) -> Result<String, String> {
    let pattern = Regex::new(&format!("^{IDENTIFIER}")).map_err(|error| error.to_string())?;
    let invalid = || format!("{member} must be identifiers separated by {separator:?}; double-quote unusual ones");
    let mut quoted = Vec::new();
    let mut rest = Some(text);

    while let Some(text) = rest {
        let found = pattern.captures(text).ok_or_else(invalid)?;
        let name = found.get(1).map_or_else(|| found[2].to_lowercase(), |name| name.as_str().to_owned());
        quoted.push(format!("\"{name}\""));
        rest = match &text[found[0].len()..] {
            "" => None,
            more => Some(more.strip_prefix(separator).ok_or_else(invalid)?),
        };
    }

    Ok(quoted.join(&separator.to_string()))
}

pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Checks `CopyOptions`, which are SQL. One final semicolon is dropped.
pub fn options(text: &str) -> Result<&str, String> {
    let text = text.trim().strip_suffix(';').unwrap_or(text).trim();
    if Regex::new(OPTIONS).is_ok_and(|pattern| pattern.is_match(text)) {
        Ok(text)
    } else {
        Err("CopyOptions may contain only words, numbers and 'literals'; write a quote in a literal as ''".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_are_quoted_or_refused() {
        assert_eq!(identifiers("", r#"Sales."My ""big"".table""#, '.').unwrap(), r#""sales"."My ""big"".table""#);
        assert_eq!(identifiers("", "a, order ,größe", ',').unwrap(), r#""a","order","größe""#);
        for text in ["", "a;drop table b", "a b", "a.", "\"a", "a\"", "a--", "a) from x"] {
            assert!(identifiers("", text, '.').is_err(), "{text}");
        }
    }

    #[test]
    fn options_cannot_end_the_statement() {
        for text in ["", "json 'auto' gzip;", r"delimiter '\t' quote as '''' null as ';--' maxerror 5"] {
            assert!(options(text).is_ok(), "{text}");
        }
        for text in ["gzip; drop table a", "gzip --", "/* a */", "'open", r"'\'; drop table a; --'", "$$a$$"] {
            assert!(options(text).is_err(), "{text}");
        }
        assert_eq!(literal(r"a'b\"), r"'a''b\\'");
    }
}
