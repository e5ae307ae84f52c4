//! jq 1.6's regular expressions, which have Perl's syntax.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use fancy_regex::{Captures, Match, Regex, RegexBuilder};
use jaq_core::{Error, Exn, ValX};

use super::value::{Outcome, Value};

const MAX_CACHED: usize = 64;
/// `$` also matches before a final line feed.
const END: &str = r"(?=\n?\z)";
/// The POSIX classes that cover more than ASCII.
const CLASSES: [(&str, &str); 8] = [
    ("[:alpha:]", r"\p{Alphabetic}"),
    ("[:alnum:]", r"\p{Alphabetic}\d"),
    ("[:digit:]", r"\d"),
    ("[:lower:]", r"\p{Lowercase}"),
    ("[:upper:]", r"\p{Uppercase}"),
    ("[:punct:]", r"\p{P}[:punct:]"),
    ("[:space:]", r"\s"),
    ("[:word:]", r"\w"),
];

thread_local! {
    /// By pattern and flags. Compiling takes far longer than matching a record.
    static CACHE: RefCell<HashMap<[String; 2], Rc<Regex>>> = RefCell::default();
}

pub struct Pattern {
    regex: Rc<Regex>,
    is_global: bool,
}

impl Pattern {
    pub fn new(pattern: &Value, flags: &Value) -> Outcome<Pattern> {
        let flags = if *flags == Value::Null { "" } else { flags.as_str()? };
        let key = [pattern.as_str()?, flags].map(str::to_owned);

        let regex = CACHE.with_borrow_mut(|cache| -> Outcome<_> {
            if let Some(regex) = cache.get(&key) {
                return Ok(regex.clone());
            }
            if cache.len() == MAX_CACHED {
                cache.clear();
            }
            let regex = Rc::new(compile(&key[0], flags)?);
            cache.insert(key, regex.clone());
            Ok(regex)
        })?;
        Ok(Pattern { regex, is_global: flags.contains('g') })
    }

    pub fn test(&self, text: &Value) -> Outcome {
        self.regex.is_match(text.as_str()?).map(Value::Bool).map_err(Error::str)
    }

    /// An array of jq's match objects.
    pub fn matches(&self, text: &Value) -> Outcome {
        let text = text.as_str()?;
        let mut matches = Vec::new();
        let mut start = 0;

        while let Some((whole, groups)) = self.find(text, start)? {
            let captures = self.groups(&whole, &groups).map(|(name, group)| capture(text, name, group)).collect();
            matches.push(Value::object(span(text, &whole).into_iter().chain([("captures", captures)])));

            // After an empty match jq advances from where it began to search, so it can report that match again.
            start = if whole.range().is_empty() { text.ceil_char_boundary(start + 1) } else { whole.end() };
            if !self.is_global || start >= text.len() {
                break;
            }
        }
        Ok(matches.into_iter().collect())
    }

    /// `replacement` gets an object of the named groups. Without a result from it, there is none.
    pub fn replace<'a>(
        &self,
        text: &str,
        replacement: impl Fn(Value) -> Option<ValX<'a, Value>>,
    ) -> Result<Option<Value>, Exn<'a, Value>> {
        let mut output = String::new();
        // jq searches the rest as a text of its own, so `^` matches there. That never ends after an empty match.
        let mut subject = text;
        let mut has_matched_empty = false;
        let mut copied = 0;
        let mut start = 0;

        while let Some((whole, groups)) = self.find(subject, start)? {
            let named = self.groups(&whole, &groups).filter_map(|(name, group)| Some((name?, group_text(group))));
            let Some(inserted) = replacement(Value::object(named)).transpose()? else { return Ok(None) };
            output.push_str(&subject[copied..whole.start()]);
            output.push_str(if inserted == Value::Null { "" } else { inserted.as_str()? });

            copied = whole.end();
            if !self.is_global || copied == subject.len() {
                break;
            }

            has_matched_empty |= whole.range().is_empty();
            if !has_matched_empty {
                subject = &subject[std::mem::take(&mut copied)..];
            }
            start = if whole.range().is_empty() { subject.ceil_char_boundary(copied + 1) } else { copied };
        }
        Ok(Some((output + &subject[copied..]).into()))
    }

    fn find<'t>(&self, text: &'t str, start: usize) -> Outcome<Option<(Match<'t>, Captures<'t, str>)>> {
        let groups = self.regex.captures_from_pos(text, start).map_err(Error::str)?;
        Ok(groups.and_then(|groups| Some((groups.get(0)?, groups))))
    }

    /// With their names. In jq, an empty match has no groups.
    fn groups<'t>(
        &self,
        whole: &Match<'t>,
        groups: &Captures<'t, str>,
    ) -> impl Iterator<Item = (Option<&str>, Option<Match<'t>>)> {
        let count = if whole.range().is_empty() { 0 } else { groups.len() };
        self.regex.capture_names().zip(groups.iter()).take(count).skip(1)
    }
}

/// Offsets count characters.
fn span(text: &str, found: &Match<'_>) -> [(&'static str, Value); 3] {
    let offset = text[..found.start()].chars().count();
    [("offset", offset.into()), ("length", found.as_str().chars().count().into()), ("string", found.as_str().into())]
}

fn capture(text: &str, name: Option<&str>, group: Option<Match<'_>>) -> Value {
    let unmatched = [("offset", Value::Number(-1.0)), ("length", Value::Number(0.0)), ("string", Value::Null)];
    let mut members = group.map_or(unmatched, |group| span(text, &group));
    if group.is_none_or(|group| group.range().is_empty()) {
        members.swap(1, 2);
    }
    Value::object(members.into_iter().chain([("name", name.map_or(Value::Null, Value::from))]))
}

fn group_text(group: Option<Match<'_>>) -> Value {
    group.map_or(Value::Null, |group| group.as_str().into())
}

fn compile(pattern: &str, flags: &str) -> Outcome<Regex> {
    if flags.contains(|flag| !"gixnsp".contains(flag)) {
        return Err(Error::str(format!("{flags} is not a valid modifier string; use g, i, x, n, s or p")));
    }

    let mut builder = RegexBuilder::new(&translate(pattern));
    builder.oniguruma_mode(true).multi_line(false);
    builder.case_insensitive(flags.contains('i')).ignore_whitespace(flags.contains('x'));
    builder.find_not_empty(flags.contains('n')).dot_matches_new_line(flags.contains('p'));

    // The worker's CPU limit ends a long search. `try` could catch an error instead.
    builder.backtrack_limit(usize::MAX).build().map_err(|error| Error::str(format!("Regex failure: {error}")))
}

/// Rewrites what has another meaning for the regex crates.
fn translate(pattern: &str) -> String {
    let is_multi_line = pattern.contains("(?m");
    let mut output = String::new();
    let mut rest = pattern;
    let mut in_class = false;

    while !rest.is_empty() {
        let class = CLASSES.into_iter().find(|(name, _)| in_class && rest.starts_with(name));
        let token = class.map_or_else(|| first_token(rest, in_class), |(name, _)| name);
        rest = &rest[token.len()..];

        output.push_str(match (token, in_class) {
            ("$", false) if !is_multi_line => END,
            (r"\Z", false) => END,
            (r"\h", _) => "h",
            ("[", true) => r"\[",
            ("&", true) => r"\&",
            ("~", true) => r"\~",
            _ => class.map_or(token, |(_, members)| members),
        });
        in_class = if in_class { token != "]" } else { token.starts_with('[') };
    }
    output
}

/// An escape, a POSIX class, the opening of a class whose first member is `]`, or one character.
fn first_token(pattern: &str, in_class: bool) -> &str {
    let posix = pattern.find(":]").filter(|_| in_class && pattern.starts_with("[:"));
    let opening = ["[^]", "[]"].into_iter().find(|opening| !in_class && pattern.starts_with(opening));
    let characters = 1 + usize::from(pattern.starts_with('\\'));

    let plain = pattern.char_indices().nth(characters).map_or(pattern.len(), |(at, _)| at);
    &pattern[..posix.map(|at| at + 2).or(opening.map(str::len)).unwrap_or(plain)]
}
