//! Translates Java's regular expressions to the `regex` crate's syntax.

const POSIX_CLASSES: [&str; 13] = [
    "Alnum", "Alpha", "ASCII", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];

/// Rewrites the escapes whose meaning differs. Java's classes hold only ASCII characters, and `\<` is a literal.
pub fn translate(java: &str) -> String {
    let mut out = String::new();
    let mut rest = java;
    while let Some((before, after)) = rest.split_once('\\') {
        out += before;
        let mut chars = after.chars();
        let escaped = chars.next();
        rest = chars.as_str();

        match escaped {
            Some('d') => out += "[[:digit:]]",
            Some('D') => out += "[[:^digit:]]",
            Some('w') => out += "[[:word:]]",
            Some('W') => out += "[[:^word:]]",
            Some('s') => out += "[[:space:]]",
            Some('S') => out += "[[:^space:]]",
            Some('h') => out += r"[\t\p{Zs}\u{180e}]",
            Some('H') => out += r"[^\t\p{Zs}\u{180e}]",
            Some('v') => out += r"[\n-\r\u{85}\u{2028}\u{2029}]",
            Some('V') => out += r"[^\n-\r\u{85}\u{2028}\u{2029}]",
            Some('R') => out += r"(?:\r\n|[\n-\r\u{85}\u{2028}\u{2029}])",
            Some('Z') => out += r"(?:(?:\r\n|[\n\r\u{85}\u{2028}\u{2029}])?\z)",
            Some('e') => out += r"\x1b",
            Some('c') if let Some(letter) = chars.next().filter(char::is_ascii) => {
                out += &format!("\\x{:02x}", u32::from(letter) ^ 0x40);
                rest = chars.as_str();
            }
            Some(literal) if !literal.is_ascii() => out.push(literal),
            Some(literal @ ('<' | '>')) => out.push(literal),
            Some('0') if let Some((code, after)) = octal(rest) => {
                out += &format!("\\x{code:02x}");
                rest = after;
            }
            Some('Q') => {
                let (quoted, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                out += &regex::escape(quoted);
                rest = after;
            }
            Some(kind @ ('p' | 'P')) if let Some((class, after)) = posix_class(rest) => {
                out += &format!("[[:{}{}:]]", if kind == 'P' { "^" } else { "" }, class.to_ascii_lowercase());
                rest = after;
            }
            other => out.extend(std::iter::once('\\').chain(other)),
        }
    }

    out + rest
}

/// The longest number of up to three octal digits that fits a byte, and the text after it.
fn octal(text: &str) -> Option<(u8, &str)> {
    (1..=3).rev().find_map(|length| {
        let (digits, after) = text.split_at_checked(length).filter(|(digits, _)| !digits.starts_with('+'))?;
        Some((u8::from_str_radix(digits, 8).ok()?, after))
    })
}

fn posix_class(text: &str) -> Option<(&'static str, &str)> {
    let text = text.strip_prefix('{')?;
    POSIX_CLASSES.into_iter().find_map(|class| Some((class, text.strip_prefix(class)?.strip_prefix('}')?)))
}

/// The last line of the parser's message, which omits the translated pattern. `regex` offers only text.
pub fn explain(error: &impl std::error::Error) -> String {
    let message = error.to_string();
    format!("is not a valid pattern: {}", message.lines().last().unwrap_or_default().trim_start_matches("error: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_mean_what_they_mean_in_java() {
        let matches = |java: &str, text: &str| regex::Regex::new(&translate(java)).unwrap().is_match(text);
        assert!(matches(r"^\<\d+\>[\w:/]+\s[+\-]\Q(a.b)\E\p{Alpha}\\d$", r"<13>a:/ -(a.b)x\d"));
        assert!(matches(r"^\001\0101\0400\018$", "\u{1}A 0\u{1}8"));
        assert!(matches(r"^\e\[\d+m(\w+)\Z", "\u{1b}[31mred"));
        assert!(matches(r"^\cI\R\v\V\h\H\P{Alpha}\§$", "\t\r\n\na\u{a0}bé§"));
        assert!(!matches(r"\d", "٣"));
        assert!(matches(r"^[^\s\d]\S$", "éé"));
    }
}
