//! Gives a regular expression its meaning in Java. There `\w`, `\d`, `\s`, `\b`, `\p{Alpha}` and `(?i)` cover only
//! ASCII, unless `(?U)` or `(?u)` is set. With `regex`'s Unicode classes, a name such as `Kafka` with the Kelvin sign
//! would match `(?i)[a-z]+`, and become another user in lower case.

use std::convert::Infallible;
use std::ops::Range;

use regex_syntax::ast::{
    self, AssertionKind, Ast, ClassPerl, ClassPerlKind, ClassSetItem, ClassUnicode, ClassUnicodeKind, Flag,
    FlagsItemKind, Span, Visitor,
};

/// Java's names of the POSIX classes.
const POSIX_CLASSES: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];
/// Java's `.` excludes all line terminators.
const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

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

/// Java's `i`, `s`, `u` and `U`.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    dot_matches_all: bool,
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
                FlagsItemKind::Flag(Flag::DotMatchesNewLine) => self.flags.dot_matches_all = is_on,
                FlagsItemKind::Flag(Flag::Unicode) => self.flags.has_unicode_case = is_on,
                FlagsItemKind::Flag(Flag::SwapGreed) => {
                    self.flags.has_unicode_classes = is_on;
                    // `regex` would make all repetitions lazy. `R` only adds CR to its line terminators.
                    self.replace(item.span, "R");
                }
                FlagsItemKind::Flag(_) => {}
            }
        }
    }

    /// Replaces a class by the ASCII one, in a form that is valid both within brackets and outside.
    fn restrict(&mut self, span: Span, name: &str, is_negated: bool) {
        if !self.flags.has_unicode_classes {
            self.replace(span, format!("[[:{}{name}:]]", if is_negated { "^" } else { "" }));
        }
    }

    fn restrict_perl(&mut self, class: &ClassPerl) {
        let name = match class.kind {
            ClassPerlKind::Digit => "digit",
            ClassPerlKind::Space => "space",
            ClassPerlKind::Word => "word",
        };
        self.restrict(class.span, name, class.negated);
    }

    fn restrict_posix(&mut self, class: &ClassUnicode) {
        let name = match posix_name(class) {
            Some("Lower" | "Upper") if self.flags.ignores_case => "Alpha",
            Some(name) => name,
            None => return,
        };
        self.restrict(class.span, &name.to_ascii_lowercase(), class.is_negated());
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
        match node {
            Ast::Literal(_) | Ast::ClassBracketed(_) => self.folds_only_ascii(),
            Ast::ClassPerl(_) => self.flags.ignores_case,
            Ast::ClassUnicode(class) => {
                self.flags.ignores_case && !self.flags.has_unicode_classes && posix_name(class).is_some()
            }
            _ => false,
        }
    }
}

fn posix_name(class: &ClassUnicode) -> Option<&'static str> {
    let ClassUnicodeKind::Named(name) = &class.kind else { return None };
    POSIX_CLASSES.into_iter().find(|posix| posix == name)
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
            Ast::ClassPerl(class) => self.restrict_perl(class),
            Ast::ClassUnicode(class) => self.restrict_posix(class),
            Ast::Dot(span) if !self.flags.dot_matches_all => self.replace(**span, DOT),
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
            ClassSetItem::Perl(class) => self.restrict_perl(class),
            ClassSetItem::Unicode(class) => self.restrict_posix(class),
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
            (r"\p{Alpha}+", "\u{212a}afka", Some("afka")),
            (r"\p{Upper}\p{Lower}+", "\u{212a}afka Ab", Some("Ab")),
            (r"[\p{Alpha}\d]+", "\u{212a}a1", Some("a1")),
            (r"(?i)\p{ASCII}+", "\u{212a}aB", Some("aB")),
            (r"(?i)\p{Lower}+", "\u{212a}aB", Some("aB")),
            (r"(?i)[\p{Upper}]+", "\u{212a}aB", Some("aB")),
            (r"\P{Alnum}+", "a1é$b", Some("é$")),
            (r"\p{Punct}+", "a$.", Some("$.")),
            (r"\p{L}+", "Müller", Some("Müller")),
            (r"(?U)\p{Alpha}+", "Müller", Some("Müller")),
            (r"(?iu)\w+", "\u{212a}a", Some("a")),
            (r"a.+", "ab\u{2028}c", Some("ab")),
            (r"(?s)a.+", "ab\u{2028}c", Some("ab\u{2028}c")),
        ] {
            let found = Regex::new(&translate(pattern)).unwrap().find(text).map(|found| found.as_str());
            assert_eq!(found, expected, "{pattern} as {}", translate(pattern));
        }
    }
}
