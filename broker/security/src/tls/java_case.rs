//! The characters that `java.util.regex` matches regardless of case.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// No later plane has a letter with two cases.
const LAST_CASED: char = '\u{1ffff}';

/// Every letter that has another case, in order.
static LETTERS: LazyLock<Vec<Letter>> = LazyLock::new(|| ('A'..=LAST_CASED).filter_map(Letter::new).collect());

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Folding {
    /// `(?i)`
    Ascii,
    /// `(?iu)`
    Unicode,
}

struct Letter {
    own: char,
    upper: char,
    /// The lower case of `upper`.
    folded: char,
}

impl Folding {
    /// The letters that a literal matches. Empty if it has no other case.
    pub fn cases_of(self, literal: char) -> String {
        let Some(literal) = self.letters().find(|letter| letter.own == literal) else { return String::new() };
        self.letters().filter(|letter| letter.folded == literal.folded).map(|letter| letter.own).collect()
    }

    /// The letters outside a range that it matches.
    pub fn cases_in(self, range: RangeInclusive<char>) -> String {
        let outside = self.letters().filter(|letter| !range.contains(&letter.own));
        let matched = outside.filter(|letter| range.contains(&letter.upper) || range.contains(&letter.folded));
        matched.map(|letter| letter.own).collect()
    }

    fn letters(self) -> impl Iterator<Item = &'static Letter> {
        LETTERS.iter().take_while(move |letter| self == Folding::Unicode || letter.own.is_ascii())
    }
}

impl Letter {
    /// Java maps one character to one, so `ß` has no upper case and `İ` becomes `i`.
    fn new(own: char) -> Option<Letter> {
        let mut upper_case = own.to_uppercase();
        let upper = if upper_case.len() == 1 { upper_case.next()? } else { own };
        let folded = upper.to_lowercase().next()?;

        (upper != own || folded != own).then_some(Letter { own, upper, folded })
    }
}
