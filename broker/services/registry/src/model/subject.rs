//! Subject names. `:.CONTEXT:NAME` is a subject of another context than the default one, and `:.CONTEXT:` that context.

use crate::error::{Code, RegistryError, Result};

pub const DEFAULT_CONTEXT: &str = ".";
/// The scope of the settings that apply to all contexts.
pub const ALL_CONTEXTS: &str = ":.__GLOBAL:";
/// Begins a prefix that selects subjects in every context.
pub const ANY_CONTEXT: &str = ":*:";

const MAX_BYTES: usize = 1024;

/// The context, which starts with a dot, and the name inside it.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

pub fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// Whether it names a whole context. The default context is the empty name.
pub fn is_context(scope: &str) -> bool {
    split(scope).1.is_empty()
}

/// The one spelling of a subject. A name without a context of its own gets `context`.
pub fn qualify(context: &str, subject: &str) -> String {
    let (own, name) = split(subject);
    match if subject.starts_with(":.") { own } else { context } {
        DEFAULT_CONTEXT => name.to_owned(),
        context => format!(":{context}:{name}"),
    }
}

/// Whether the settings of `scope` apply to the subject.
pub fn is_in_scope(subject: &str, scope: &str) -> bool {
    subject == scope || scope == ALL_CONTEXTS || (is_context(scope) && context_of(scope) == context_of(subject))
}

/// For a subject or a context that gets settings.
pub(crate) fn check_scope(scope: &str) -> Result<()> {
    let (_, name) = split(scope);
    if scope.len() > MAX_BYTES
        || scope.contains(char::is_control)
        || name.starts_with(":.")
        || name.starts_with(ANY_CONTEXT)
    {
        let why = format!("A subject has at most {MAX_BYTES} bytes, at most one context, and no control characters.");
        return Err(RegistryError::new(Code::INVALID_SUBJECT, why));
    }
    Ok(())
}

/// For a subject that gets a schema.
pub(crate) fn check(subject: &str) -> Result<()> {
    if is_context(subject) || subject.starts_with(ALL_CONTEXTS) {
        return Err(RegistryError::new(
            Code::INVALID_SUBJECT,
            format!("'{subject}' cannot hold schemas; name a subject."),
        ));
    }
    check_scope(subject)
}
