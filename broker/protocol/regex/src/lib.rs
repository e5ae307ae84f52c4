//! Regular expressions from clients, in the syntax of RE2/J, which Kafka uses. They match whole names in linear time.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod classes;
mod parser;
mod scanner;
#[cfg(test)]
mod tests;
mod unicode;

use std::collections::BTreeSet;

use millrace_metadata::{ApiError, ErrorCode};
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::WhichCaptures;
use regex_syntax::hir::{Hir, Look};

use self::classes::Alphabet;

const MAX_PATTERN_BYTES: usize = i16::MAX as usize;
/// Of each direction's automaton. RE2/J has no limit, and runs out of memory on nested repetitions.
const MAX_COMPILED_BYTES: usize = 2 << 20;

#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    pub fn is_match(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// Compiles a pattern for names with any characters.
///
/// # Errors
/// `INVALID_REGULAR_EXPRESSION`
pub fn whole(pattern: &str) -> Result<Pattern, ApiError> {
    re2(pattern, Alphabet::Unicode)
}

/// Like [`whole`], for a pattern that release 0.2.0 may have stored.
pub fn stored(pattern: &str) -> Option<Pattern> {
    whole(pattern).ok().or_else(|| former_syntax(pattern))
}

/// Compiles the pattern of a subscription. `previous` has its last matches, if the group has stored it.
///
/// A pattern that release 0.2.0 stored keeps its meaning if RE2/J refuses it, or would drop a topic that it has matched.
///
/// # Errors
/// `INVALID_REGULAR_EXPRESSION`
pub fn of_topics(pattern: &str, previous: Option<&BTreeSet<String>>) -> Result<Pattern, ApiError> {
    let compiled = re2(pattern, Alphabet::Ascii);
    let Some(previous) = previous else { return compiled };
    if compiled.as_ref().is_ok_and(|compiled| previous.iter().all(|topic| compiled.is_match(topic))) {
        return compiled;
    }
    former_syntax(pattern).map_or(compiled, Ok)
}

fn re2(pattern: &str, alphabet: Alphabet) -> Result<Pattern, ApiError> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(invalid(format!("exceeds {MAX_PATTERN_BYTES} bytes; shorten it")));
    }

    let parsed = parser::parse(pattern, alphabet).map_err(|error| invalid(format!("is not valid: {error}")))?;
    compile(parsed).ok_or_else(|| {
        invalid(format!("needs more than {MAX_COMPILED_BYTES} bytes of memory; use smaller repetition counts"))
    })
}

/// Release 0.2.0 used the syntax of the `regex` crate. Its parser's time has no bound, so new patterns must not get here.
fn former_syntax(pattern: &str) -> Option<Pattern> {
    compile(regex_syntax::parse(pattern).ok()?)
}

/// `None` if the automaton is too large.
fn compile(parsed: Hir) -> Option<Pattern> {
    let anchored = Hir::concat(vec![Hir::look(Look::Start), parsed, Hir::look(Look::End)]);
    let config = Regex::config()
        .nfa_size_limit(Some(MAX_COMPILED_BYTES))
        .which_captures(WhichCaptures::Implicit)
        .auto_prefilter(false);
    Regex::builder().configure(config).build_from_hir(&anchored).ok().map(Pattern)
}

fn invalid(why: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRegularExpression, format!("The regular expression {why}."))
}
