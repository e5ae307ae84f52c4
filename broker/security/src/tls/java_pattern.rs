//! Gives a regular expression its meaning in Java. There `\w`, `\d`, `\s`, `\b` and `(?i)` cover only ASCII, unless
//! `(?U)` or `(?u)` is set. With `regex`'s Unicode classes, a name such as `Kafka` with the Kelvin sign would match
//! `(?i)[a-z]+`, and become another user in lower case.

use std::convert::Infallible;
use std::ops::Range;

use regex_syntax::ast::{
    self, AssertionKind, Ast, ClassPerl, ClassPerlKind, ClassSetItem, Flag, FlagsItemKind, Span, Visitor,
};

/// Returns an invalid pattern unchanged.
pub fn translate(pattern: &str) -> String {
    let Ok(parsed) = ast::parse::Parser::new().parse(pattern) else { return pattern.to_owned() };
    let Ok(edits) = ast::visit(&parsed, Translator::default());

    let mut translated = String::new();
    let mut copied = 0;
    for (replaced, text) in edits {
        translated += &pattern[copied..replaced.start];
        translated += &text;
        copied = replaced.end;
    }
    translated + &pattern[copied..]
}

/// Java's `i`, `u` and `U`.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    has_unicode_case: bool,
    has_unicode_classes: bool,
}

#[derive(Default)]
struct Translator {
    flags: Flags,
    /// The flags outside each open group.
    outer: Vec<Flags>,
    /// Ranges of the pattern and their replacements, in order.
    edits: Vec<(Range<usize>, String)>,
}

impl Translator {
    fn folds_only_ascii(&self) -> bool {
        self.flags.ignores_case && !self.flags.has_unicode_case && !self.flags.has_unicode_classes
    }

    fn replace(&mut self, span: Span, text: impl Into<String>) {
        self.edits.push((span.start.offset..span.end.offset, text.into()));
    }

    fn insert(&mut self, at: ast::Position, text: impl Into<String>) {
        self.replace(Span::splat(at), text);
    }

    fn set_flags(&mut self, flags: &ast::Flags) {
        let mut is_on = true;
        for item in &flags.items {
            match item.kind {
                FlagsItemKind::Negation => is_on = false,
                FlagsItemKind::Flag(Flag::CaseInsensitive) => self.flags.ignores_case = is_on,
                FlagsItemKind::Flag(Flag::Unicode) => self.flags.has_unicode_case = is_on,
                FlagsItemKind::Flag(Flag::SwapGreed) => {
                    self.flags.has_unicode_classes = is_on;
                    // `regex` would make all repetitions lazy. `R` changes only line ends, which no name has.
                    self.replace(item.span, "R");
                }
                FlagsItemKind::Flag(_) => {}
            }
        }
    }

    /// The ASCII class, in a form that is valid both within brackets and outside.
    fn restrict(&mut self, class: &ClassPerl) {
        let name = match class.kind {
            ClassPerlKind::Digit => "digit",
            ClassPerlKind::Space => "space",
            ClassPerlKind::Word => "word",
        };

        if !self.flags.has_unicode_classes {
            self.replace(class.span, format!("[[:{}{name}:]]", if class.negated { "^" } else { "" }));
        }
    }

    /// Adds the other case of the ASCII letters in `first..=last` to the class in which `span` lies.
    fn add_other_case(&mut self, span: Span, first: char, last: char) {
        if !self.folds_only_ascii() {
            return;
        }

        let letters = ('A'..='z').filter(|letter| letter.is_ascii_alphabetic() && (first..=last).contains(letter));
        self.insert(span.end, String::from_iter(letters.map(other_case)));
    }

    /// Whether `regex` must match this node with its case, because it lists both cases itself.
    fn needs_exact_case(&self, node: &Ast) -> bool {
        self.folds_only_ascii() && matches!(node, Ast::Literal(_) | Ast::ClassPerl(_) | Ast::ClassBracketed(_))
    }
}

fn other_case(letter: char) -> char {
    if letter.is_ascii_lowercase() { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() }
}

impl Visitor for Translator {
    type Output = Vec<(Range<usize>, String)>;
    type Err = Infallible;

    fn finish(self) -> Result<Self::Output, Infallible> {
        Ok(self.edits)
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Infallible> {
        if self.needs_exact_case(node) {
            self.insert(node.span().start, "(?-i:");
        }

        match node {
            Ast::Flags(set) => self.set_flags(&set.flags),
            Ast::Group(group) => {
                self.outer.push(self.flags);
                if let Some(flags) = group.flags() {
                    self.set_flags(flags);
                }
            }
            Ast::Literal(literal) if self.folds_only_ascii() && literal.c.is_ascii_alphabetic() => {
                self.replace(literal.span, format!("[{}{}]", literal.c, other_case(literal.c)));
            }
            Ast::ClassPerl(class) => self.restrict(class),
            Ast::Assertion(assertion) if !self.flags.has_unicode_classes => match assertion.kind {
                AssertionKind::WordBoundary => self.replace(assertion.span, r"(?-u:\b)"),
                AssertionKind::NotWordBoundary => self.replace(assertion.span, r"(?-u:\B)"),
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    fn visit_post(&mut self, node: &Ast) -> Result<(), Infallible> {
        if self.needs_exact_case(node) {
            self.insert(node.span().end, ")");
        }
        if matches!(node, Ast::Group(_)) {
            self.flags = self.outer.pop().unwrap_or_default();
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Perl(class) => self.restrict(class),
            ClassSetItem::Literal(literal) => self.add_other_case(literal.span, literal.c, literal.c),
            ClassSetItem::Range(range) => self.add_other_case(range.span, range.start.c, range.end.c),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use regex::Regex;

    use super::*;

    /// The expected texts are the first matches of `java.util.regex` in JDK 25.
    #[test]
    fn patterns_match_as_in_java() {
        for (pattern, text, expected) in [
            (r"\w+", "Müller", Some("M")),
            (r"[\w.-]+", "a.b-é", Some("a.b-")),
            (r"[^\w,]+", "ab,éü_", Some("éü")),
            (r"\W+", "aéb", Some("é")),
            (r"\d+", "\u{663} 42", Some("42")),
            (r"a\sb", "a\u{a0}b", None),
            (r"\S+", "a\u{2003}b c", Some("a\u{2003}b")),
            (r"\bb.*", "éb c", Some("b c")),
            (r"a\B.", "aé ab", Some("ab")),
            (r"(?i)kafka", "\u{212a}afka", None),
            (r"(?i)cn=Kafka", "CN=kAFKA", Some("CN=kAFKA")),
            (r"(?i)[a-z]+", "\u{212a}Afka", Some("Afka")),
            (r"(?i)\w+", "\u{17f}am", Some("am")),
            (r"(?i)[^a-c-]+", "Ab-éD", Some("éD")),
            (r"(?i)[X-b]+", "xA_c", Some("xA_")),
            (r"(?i)é+", "Éé", Some("é")),
            (r"(?iu)é+", "Éé", Some("Éé")),
            (r"(?i:a)a", "AA Aa", Some("Aa")),
            (r"((?i)a|b)c", "BC Bc", Some("Bc")),
            (r"(?i)a(?-i)b", "AB Ab", Some("Ab")),
            (r"(?U)\w+", "Müller", Some("Müller")),
            (r"(?U)a(?-U)\w+", "abü", Some("ab")),
            (r"\\w", "a\\w", Some("\\w")),
        ] {
            let found = Regex::new(&translate(pattern)).unwrap().find(text).map(|found| found.as_str());
            assert_eq!(found, expected, "{pattern} as {}", translate(pattern));
        }
    }
}
