//! Parses what matches one character: literals, `[…]`, and the Perl, POSIX and Unicode classes.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir};

use super::scanner::{Scanner, SyntaxError};
use super::unicode;

/// Bounds the time and memory of parsing. Each range that is copied or sorted costs one, and so does each character
/// whose other cases are looked up. `\pL` has about 500 ranges.
const MAX_WORK: usize = 1 << 20;
/// The last character that has another case in RE2/J.
const LAST_CASED: char = '\u{1044f}';
/// The characters that have a case in ASCII: the long s and the Kelvin sign are cases of `s` and `k`.
const ASCII_CASES: &[(char, char)] = &[('\0', '\x7f'), ('\u{17f}', '\u{17f}'), ('\u{212a}', '\u{212a}')];

const DIGIT: &[(char, char)] = &[('0', '9')];
const WORD: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];
/// Unlike `[:space:]`, it lacks the vertical tab.
const PERL_SPACE: &[(char, char)] = &[('\t', '\n'), ('\x0c', '\r'), (' ', ' ')];

/// The characters that names can have. Leaving out the others makes the automaton much smaller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alphabet {
    Ascii,
    Unicode,
}

pub struct Classes {
    alphabet: Alphabet,
    work: usize,
}

impl Classes {
    pub fn new(alphabet: Alphabet) -> Classes {
        Classes { alphabet, work: 0 }
    }

    pub fn parse(&mut self, scanner: &mut Scanner<'_>, ignore_case: bool) -> Result<Hir, SyntaxError> {
        let class = if scanner.eat("[") {
            self.bracketed(scanner, ignore_case)?
        } else if let Some(class) = self.escaped_class(scanner, ignore_case)? {
            class
        } else {
            return self.literal(scanner.code_point()?, ignore_case);
        };
        Ok(self.finish(class))
    }

    pub fn literal(&mut self, code_point: u32, ignore_case: bool) -> Result<Hir, SyntaxError> {
        let class = self.fold(range(code_point, code_point), ignore_case)?;
        Ok(self.finish(class))
    }

    pub fn dot(&self, matches_newline: bool) -> Hir {
        let excluded = if matches_newline { ClassUnicode::empty() } else { of_ranges(&[('\n', '\n')]) };
        self.finish(negate_if(true, excluded))
    }

    fn finish(&self, mut class: ClassUnicode) -> Hir {
        if self.alphabet == Alphabet::Ascii {
            class.intersect(&of_ranges(&[('\0', '\x7f')]));
        }
        // The copy drops the capacity that the operations left.
        Hir::class(Class::Unicode(ClassUnicode::new(class.iter().copied())))
    }

    /// The rest of `[…]`. A `]` in first place is a literal, and brackets do not nest.
    fn bracketed(&mut self, scanner: &mut Scanner<'_>, ignore_case: bool) -> Result<ClassUnicode, SyntaxError> {
        let is_negated = scanner.eat("^");
        let mut ranges = Vec::new();
        loop {
            ranges.extend_from_slice(self.member(scanner, ignore_case)?.ranges());
            if scanner.eat("]") {
                return Ok(negate_if(is_negated, ClassUnicode::new(ranges)));
            }
        }
    }

    fn member(&mut self, scanner: &mut Scanner<'_>, ignore_case: bool) -> Result<ClassUnicode, SyntaxError> {
        // The two colons may be the same one, which names no class.
        if scanner.0.starts_with("[:") && scanner.0.contains(":]") {
            scanner.eat("[:");
            let is_negated = scanner.eat("^");
            let ranges = scanner.take_until(":]").and_then(posix).ok_or(SyntaxError::Class)?;
            return Ok(negate_if(is_negated, self.fold(of_ranges(ranges), ignore_case)?));
        }
        if let Some(class) = self.escaped_class(scanner, ignore_case)? {
            return Ok(class);
        }

        let first = scanner.code_point()?;
        let is_range = !scanner.0.starts_with("-]") && scanner.eat("-");
        let last = if is_range { scanner.code_point()? } else { first };
        if last < first {
            return Err(SyntaxError::Class);
        }
        self.fold(range(first, last), ignore_case)
    }

    /// `\d`, `\s`, `\w` or `\p…`. The upper-case letter negates.
    fn escaped_class(
        &mut self,
        scanner: &mut Scanner<'_>,
        ignore_case: bool,
    ) -> Result<Option<ClassUnicode>, SyntaxError> {
        let mut ahead = *scanner;
        let Some(letter) = ahead.eat("\\").then(|| ahead.take()).flatten() else { return Ok(None) };

        let mut is_negated = letter.is_ascii_uppercase();
        let class = match letter.to_ascii_lowercase() {
            'd' => of_ranges(DIGIT),
            's' => self.fold(of_ranges(PERL_SPACE), ignore_case)?,
            'w' => self.fold(of_ranges(WORD), ignore_case)?,
            'p' => {
                let name = unicode_name(&mut ahead).ok_or(SyntaxError::Class)?;
                is_negated ^= name.starts_with('^');
                self.unicode_class(name.strip_prefix('^').unwrap_or(name), ignore_case)?
            }
            _ => return Ok(None),
        };

        *scanner = ahead;
        Ok(Some(negate_if(is_negated, class)))
    }

    fn unicode_class(&mut self, name: &str, ignore_case: bool) -> Result<ClassUnicode, SyntaxError> {
        let class = unicode::class(name, ignore_case).ok_or(SyntaxError::Class)?;
        self.spend(class.ranges().len())?;
        Ok(class.clone())
    }

    /// With `ignore_case`, adds the other cases of each character. This must precede a negation.
    fn fold(&mut self, mut class: ClassUnicode, ignore_case: bool) -> Result<ClassUnicode, SyntaxError> {
        if !ignore_case {
            return Ok(class);
        }

        let mut cased = match self.alphabet {
            Alphabet::Ascii => of_ranges(ASCII_CASES),
            Alphabet::Unicode => of_ranges(&[('A', LAST_CASED)]),
        };
        cased.intersect(&class);
        self.spend(cased.iter().map(ClassUnicodeRange::len).sum())?;

        cased.case_fold_simple();
        class.union(&cased);
        Ok(class)
    }

    fn spend(&mut self, work: usize) -> Result<(), SyntaxError> {
        self.work += work;
        if self.work > MAX_WORK { Err(SyntaxError::TooManyClasses) } else { Ok(()) }
    }
}

/// One letter, or a name in braces.
fn unicode_name<'a>(scanner: &mut Scanner<'a>) -> Option<&'a str> {
    if scanner.eat("{") {
        return scanner.take_until("}");
    }
    let text = scanner.0;
    scanner.take().map(|letter| &text[..letter.len_utf8()])
}

fn posix(name: &str) -> Option<&'static [(char, char)]> {
    Some(match name {
        "alnum" => &[('0', '9'), ('A', 'Z'), ('a', 'z')],
        "alpha" => &[('A', 'Z'), ('a', 'z')],
        "ascii" => &[('\0', '\x7f')],
        "blank" => &[('\t', '\t'), (' ', ' ')],
        "cntrl" => &[('\0', '\x1f'), ('\x7f', '\x7f')],
        "digit" => DIGIT,
        "graph" => &[('!', '~')],
        "lower" => &[('a', 'z')],
        "print" => &[(' ', '~')],
        "punct" => &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')],
        "space" => &[('\t', '\r'), (' ', ' ')],
        "upper" => &[('A', 'Z')],
        "word" => WORD,
        "xdigit" => &[('0', '9'), ('A', 'F'), ('a', 'f')],
        _ => return None,
    })
}

fn of_ranges(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}

/// Leaves out the surrogates, which no name has.
fn range(first: u32, last: u32) -> ClassUnicode {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

fn negate_if(is_negated: bool, mut class: ClassUnicode) -> ClassUnicode {
    if is_negated {
        class.negate();
    }
    class
}
