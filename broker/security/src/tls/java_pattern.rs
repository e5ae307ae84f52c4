//! Gives a regular expression its meaning in Java. There `\w`, `\d`, `\s`, `\b`, `\p{Alpha}` and `(?i)` cover only
//! ASCII, unless `(?U)` or `(?u)` is set. With `regex`'s Unicode classes, a name such as `Kafka` with the Kelvin sign
//! would match `(?i)[a-z]+`, and become another user in lower case.

use std::convert::Infallible;
use std::ops::Range;

use regex_syntax::ast::{
    self, Assertion, AssertionKind, Ast, ClassPerl, ClassPerlKind, ClassSetItem, ClassUnicode, ClassUnicodeKind, Flag,
    FlagsItemKind, Literal, LiteralKind, Repetition, RepetitionKind, Span, SpecialLiteralKind, Visitor,
};

use super::java_case::Folding;

/// Java's names of the POSIX classes.
const POSIX_CLASSES: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];
/// Under `(?i)`, these classes match letters of any case.
const CASE_CATEGORIES: [&str; 3] = ["Ll", "Lt", "Lu"];
const CASE_PROPERTIES: [&str; 4] = ["IsLowercase", "IsUppercase", "Lower", "Upper"];
/// Java's `\v`.
const VERTICAL_SPACE: &str = r"[\n-\r\x{85}\x{2028}\x{2029}]";
/// Java's `.` excludes all line terminators.
const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

/// Returns an invalid pattern unchanged.
pub fn translate(pattern: &str) -> String {
    let Ok(parsed) = ast::parse::Parser::new().parse(pattern) else { return pattern.to_owned() };
    let Ok(edits) = ast::visit(&parsed, Translator { pattern, ..Translator::default() });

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
struct Translator<'a> {
    pattern: &'a str,
    flags: Flags,
    /// The flags outside each open group.
    outer: Vec<Flags>,
    /// Ranges of the pattern and their replacements, in order.
    edits: Vec<(Range<usize>, String)>,
}

impl Translator<'_> {
    fn folding(&self) -> Option<Folding> {
        let folding = if self.flags.has_unicode_case { Folding::Unicode } else { Folding::Ascii };
        self.flags.ignores_case.then_some(folding)
    }

    fn replace(&mut self, span: Span, text: impl Into<String>) {
        self.edits.push((span.start.offset..span.end.offset, text.into()));
    }

    /// Returns the flags that `regex` must see. It never folds case, because the translation lists every case.
    fn set_flags(&mut self, flags: &ast::Flags) -> String {
        let mut passed = String::new();
        let mut is_on = true;

        for item in &flags.items {
            match item.kind {
                FlagsItemKind::Negation => is_on = false,
                FlagsItemKind::Flag(Flag::CaseInsensitive) => self.flags.ignores_case = is_on,
                FlagsItemKind::Flag(Flag::DotMatchesNewLine) => self.flags.dot_matches_all = is_on,
                FlagsItemKind::Flag(Flag::Unicode) => self.flags.has_unicode_case = is_on,
                FlagsItemKind::Flag(Flag::SwapGreed) => {
                    self.flags.has_unicode_classes = is_on;
                    self.flags.has_unicode_case = is_on;
                }
                FlagsItemKind::Flag(_) => {}
            }

            if !matches!(item.kind, FlagsItemKind::Flag(Flag::CaseInsensitive | Flag::Unicode | Flag::SwapGreed)) {
                passed += &self.pattern[item.span.start.offset..item.span.end.offset];
            }
        }
        passed.trim_end_matches('-').to_owned()
    }

    /// Replaces a class by the ASCII one, in a form that is valid both within brackets and outside.
    fn restrict(&mut self, span: Span, name: &str, is_negated: bool) {
        self.replace(span, format!("[[:{}{name}:]]", if is_negated { "^" } else { "" }));
    }

    fn translate_perl_class(&mut self, class: &ClassPerl) {
        let name = match class.kind {
            ClassPerlKind::Digit => "digit",
            ClassPerlKind::Space => "space",
            ClassPerlKind::Word => "word",
        };
        if !self.flags.has_unicode_classes {
            self.restrict(class.span, name, class.negated);
        }
    }

    fn translate_named_class(&mut self, class: &ClassUnicode) {
        let ClassUnicodeKind::Named(name) = &class.kind else { return };
        let name = name.as_str();
        let escape = if class.is_negated() { 'P' } else { 'p' };
        let is_case_property = self.flags.ignores_case && CASE_PROPERTIES.contains(&name);

        if POSIX_CLASSES.contains(&name) && !self.flags.has_unicode_classes {
            let name = if is_case_property { "Alpha" } else { name };
            self.restrict(class.span, &name.to_ascii_lowercase(), class.is_negated());
        } else if is_case_property {
            self.replace(class.span, format!(r"\{escape}{{Cased}}"));
        } else if self.flags.ignores_case && CASE_CATEGORIES.contains(&name.trim_start_matches("Is")) {
            self.replace(class.span, format!(r"\{escape}{{LC}}"));
        }
    }

    /// The result is valid both within brackets and outside.
    fn translate_literal(&mut self, literal: &Literal) {
        if literal.kind == LiteralKind::Special(SpecialLiteralKind::VerticalTab) {
            return self.replace(literal.span, VERTICAL_SPACE);
        }

        let cases = self.folding().map(|folding| folding.cases_of(literal.c)).unwrap_or_default();
        if !cases.is_empty() {
            self.replace(literal.span, format!("[{cases}]"));
        }
    }

    fn translate_assertion(&mut self, assertion: &Assertion) {
        let has_ascii_words = !self.flags.has_unicode_classes;
        match assertion.kind {
            AssertionKind::WordBoundary if has_ascii_words => self.replace(assertion.span, r"(?-u:\b)"),
            AssertionKind::NotWordBoundary if has_ascii_words => self.replace(assertion.span, r"(?-u:\B)"),
            AssertionKind::WordBoundaryStartAngle => self.replace(assertion.span, "<"),
            AssertionKind::WordBoundaryEndAngle => self.replace(assertion.span, ">"),
            _ => {}
        }
    }
}

fn is_possessive(outer: &Repetition) -> bool {
    outer.op.kind == RepetitionKind::OneOrMore && outer.greedy && matches!(*outer.ast, Ast::Repetition(_))
}

impl Visitor for Translator<'_> {
    type Output = Vec<(Range<usize>, String)>;
    type Err = Infallible;

    fn finish(self) -> Result<Self::Output, Infallible> {
        Ok(self.edits)
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Infallible> {
        match node {
            Ast::Flags(set) => {
                let passed = self.set_flags(&set.flags);
                self.replace(set.span, if passed.is_empty() { "(?:)".to_owned() } else { format!("(?{passed})") });
            }
            Ast::Group(group) => {
                self.outer.push(self.flags);
                if let Some(flags) = group.flags() {
                    let passed = self.set_flags(flags);
                    self.replace(flags.span, passed);
                }
            }
            Ast::Literal(literal) => self.translate_literal(literal),
            Ast::ClassPerl(class) => self.translate_perl_class(class),
            Ast::ClassUnicode(class) => self.translate_named_class(class),
            Ast::Dot(span) if !self.flags.dot_matches_all => self.replace(**span, DOT),
            Ast::Assertion(assertion) => self.translate_assertion(assertion),
            _ => {}
        }
        Ok(())
    }

    fn visit_post(&mut self, node: &Ast) -> Result<(), Infallible> {
        match node {
            Ast::Group(_) => self.flags = self.outer.pop().unwrap_or_default(),
            // `regex` would read the possessive `a{2}+` as `(a{2})+`.
            Ast::Repetition(outer) if is_possessive(outer) => self.replace(outer.op.span, ""),
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Perl(class) => self.translate_perl_class(class),
            ClassSetItem::Unicode(class) => self.translate_named_class(class),
            ClassSetItem::Literal(literal) => self.translate_literal(literal),
            ClassSetItem::Range(range) => {
                let cases = self.folding().map(|folding| folding.cases_in(range.start.c..=range.end.c));
                if let Some(cases) = cases.filter(|cases| !cases.is_empty()) {
                    self.replace(Span::splat(range.span.end), format!("[{cases}]"));
                }
            }
            // Java has no such syntax, but earlier releases accepted it.
            ClassSetItem::Ascii(class) if self.flags.ignores_case => {
                if matches!(class.kind, ast::ClassAsciiKind::Lower | ast::ClassAsciiKind::Upper) {
                    self.restrict(class.span, "alpha", class.negated);
                }
            }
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
            (r"(?iu)[\w]+", "\u{212a}a", Some("a")),
            (r"(?iu)[^\W,]+", "\u{17f}am", Some("am")),
            (r"(?iu)[\p{Alpha}.]+", "\u{212a}a.", Some("a.")),
            (r"(?iu)[a-z]+", "\u{212a}\u{131}A", Some("\u{212a}\u{131}A")),
            (r"(?iu)[A-Z]+", "\u{212a}a", Some("a")),
            (r"(?iu)i+", "\u{130}\u{131}I", Some("\u{130}\u{131}I")),
            (r"(?iU-u)é+", "Éé", Some("é")),
            (r"(?i-u)[^a]+", "Aé", Some("é")),
            (r"(?i)\p{Lu}+", "1aÉ", Some("aÉ")),
            (r"(?i)\p{IsGreek}+", "\u{b5}μ", Some("μ")),
            (r"\<a\>", "<a>", Some("<a>")),
            (r"a\v", "a\n", Some("a\n")),
            (r"[a-z]{1,5}+", "adminadmin", Some("admin")),
            (r"(?:ab)?+", "abab", Some("ab")),
            (r"a++b*+", "aabb", Some("aabb")),
            (r"a.+", "ab\u{2028}c", Some("ab")),
            (r"(?s)a.+", "ab\u{2028}c", Some("ab\u{2028}c")),
        ] {
            let found = Regex::new(&translate(pattern)).unwrap().find(text).map(|found| found.as_str());
            assert_eq!(found, expected, "{pattern} as {}", translate(pattern));
        }
    }
}
