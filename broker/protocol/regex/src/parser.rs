//! Parses the groups, alternatives and repetitions of an RE2 pattern, without recursion.

use std::collections::BTreeSet;

use regex_syntax::hir::{Hir, Look, Repetition};

use super::classes::{Alphabet, Classes};
use super::scanner::{Counts, Scanner, SyntaxError};

/// Of groups and repetitions together. The compiler recurses up to twice for each level.
const MAX_DEPTH: usize = 100;

#[derive(Debug, Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    multi_line: bool,
    dot_matches_newline: bool,
}

/// An open group, or the whole pattern.
#[derive(Default)]
struct Group {
    /// They apply again after the group.
    outer_flags: Flags,
    alternatives: Vec<Hir>,
    /// The items of the current alternative.
    items: Vec<Hir>,
    last_item_depth: usize,
    max_item_depth: usize,
}

impl Group {
    fn push(&mut self, item: Hir, depth: usize) -> Result<(), SyntaxError> {
        if depth > MAX_DEPTH {
            return Err(SyntaxError::TooDeep(MAX_DEPTH));
        }

        self.items.push(item);
        self.last_item_depth = depth;
        self.max_item_depth = self.max_item_depth.max(depth);
        Ok(())
    }

    fn repeat_last(&mut self, counts: Counts) -> Result<(), SyntaxError> {
        let sub = Box::new(self.items.pop().ok_or(SyntaxError::Repetition)?);
        let repeated = Hir::repetition(Repetition { min: counts.min, max: counts.max, greedy: true, sub });
        self.push(repeated, self.last_item_depth + 1)
    }

    fn end_alternative(&mut self) {
        self.alternatives.push(Hir::concat(std::mem::take(&mut self.items)));
    }

    fn finish(mut self) -> Hir {
        self.end_alternative();
        Hir::alternation(self.alternatives)
    }
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    classes: Classes,
    flags: Flags,
    group: Group,
    outer_groups: Vec<Group>,
    group_names: BTreeSet<&'a str>,
}

pub fn parse(pattern: &str, alphabet: Alphabet) -> Result<Hir, SyntaxError> {
    let mut parser = Parser {
        scanner: Scanner(pattern),
        classes: Classes::new(alphabet),
        flags: Flags::default(),
        group: Group::default(),
        outer_groups: Vec::new(),
        group_names: BTreeSet::new(),
    };

    let mut follows_repetition = false;
    while !parser.scanner.0.is_empty() {
        let is_brace = parser.scanner.0.starts_with('{');
        let counts = parser.scanner.repetition()?;
        match counts {
            Some(_) if follows_repetition => return Err(SyntaxError::Repetition),
            Some(counts) => parser.group.repeat_last(counts)?,
            None => parser.token()?,
        }
        // RE2/J also refuses to repeat a literal brace.
        follows_repetition = counts.is_some() || is_brace;
    }

    if !parser.outer_groups.is_empty() {
        return Err(SyntaxError::Parentheses);
    }
    Ok(parser.group.finish())
}

impl Parser<'_> {
    /// Parses anything but a repetition operator.
    fn token(&mut self) -> Result<(), SyntaxError> {
        if self.scanner.eat("|") {
            self.group.end_alternative();
            Ok(())
        } else if self.scanner.eat("(?P<") || self.scanner.eat("(?<") {
            self.named_group()
        } else if self.scanner.eat("(?") {
            self.flag_group()
        } else if self.scanner.eat("(") {
            self.open_group()
        } else if self.scanner.eat(")") {
            self.close_group()
        } else if self.scanner.eat("\\Q") {
            self.quoted()
        } else {
            let item = self.item()?;
            self.group.push(item, 0)
        }
    }

    /// An assertion, or something that matches one character.
    fn item(&mut self) -> Result<Hir, SyntaxError> {
        let Flags { ignore_case, multi_line, dot_matches_newline } = self.flags;
        let assertions = [
            ("^", if multi_line { Look::StartLF } else { Look::Start }),
            ("$", if multi_line { Look::EndLF } else { Look::End }),
            ("\\A", Look::Start),
            ("\\z", Look::End),
            ("\\b", Look::WordAscii),
            ("\\B", Look::WordAsciiNegate),
        ];
        if let Some((_, look)) = assertions.into_iter().find(|(text, _)| self.scanner.eat(text)) {
            return Ok(Hir::look(look));
        }

        if self.scanner.eat(".") {
            return Ok(self.classes.dot(dot_matches_newline));
        }
        self.classes.parse(&mut self.scanner, ignore_case)
    }

    /// Literal text up to `\E` or the end. A repetition applies to its last character.
    fn quoted(&mut self) -> Result<(), SyntaxError> {
        let text = self.scanner.take_until("\\E").unwrap_or_else(|| std::mem::take(&mut self.scanner.0));
        for character in text.chars() {
            self.group.push(self.classes.literal(character.into(), self.flags.ignore_case)?, 0)?;
        }
        Ok(())
    }

    fn named_group(&mut self) -> Result<(), SyntaxError> {
        let name = self.scanner.take_until(">").ok_or(SyntaxError::GroupName)?;
        let is_word = !name.is_empty() && name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric());
        if !is_word || !self.group_names.insert(name) {
            return Err(SyntaxError::GroupName);
        }
        self.open_group()
    }

    /// `set-cleared)` changes the flags until the enclosing group ends, and `set-cleared:` opens a group with them.
    fn flag_group(&mut self) -> Result<(), SyntaxError> {
        let mut flags = self.flags;
        let mut value = true;
        loop {
            match self.scanner.take() {
                Some('i') => flags.ignore_case = value,
                Some('m') => flags.multi_line = value,
                Some('s') => flags.dot_matches_newline = value,
                // Makes repetitions lazy.
                Some('U') => {}
                Some('-') if value && !self.scanner.0.starts_with([':', ')']) => value = false,
                Some(')') => break,
                Some(':') => break self.open_group()?,
                _ => return Err(SyntaxError::GroupSyntax),
            }
        }

        self.flags = flags;
        Ok(())
    }

    fn open_group(&mut self) -> Result<(), SyntaxError> {
        if self.outer_groups.len() == MAX_DEPTH {
            return Err(SyntaxError::TooDeep(MAX_DEPTH));
        }

        let inner = Group { outer_flags: self.flags, ..Group::default() };
        self.outer_groups.push(std::mem::replace(&mut self.group, inner));
        Ok(())
    }

    fn close_group(&mut self) -> Result<(), SyntaxError> {
        let outer = self.outer_groups.pop().ok_or(SyntaxError::Parentheses)?;
        let inner = std::mem::replace(&mut self.group, outer);
        let depth = inner.max_item_depth + 1;
        self.flags = inner.outer_flags;
        self.group.push(inner.finish(), depth)
    }
}
