//! JAAS configuration: one login module in `sasl.jaas.config` (`JaasConfig.java`), or sections of modules in a file.
//!
//! ```text
//! org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="…" user_alice="…";
//! ```

use std::collections::BTreeMap;

use super::{Credentials, Mechanism, PlainUsers, Secret};
use crate::tls::TLS_SETTINGS;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const IAM: &str = "software.amazon.msk.auth.iam.IAMLoginModule";
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
/// Prefix of the options that define PLAIN users.
const USER_PREFIX: &str = "user_";

/// A supported login module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Module {
    Plain,
    /// Serves both SCRAM mechanisms.
    Scram,
    Oauth,
    Iam,
}

impl Module {
    fn named(class: &str) -> Option<Module> {
        let known = [(PLAIN, Module::Plain), (SCRAM, Module::Scram), (OAUTH, Module::Oauth), (IAM, Module::Iam)];
        known.into_iter().find(|(name, _)| *name == class).map(|(_, module)| module)
    }

    /// Whether this module implements `mechanism`.
    pub fn serves(self, mechanism: Mechanism) -> bool {
        Module::named(module(mechanism)) == Some(self)
    }
}

/// The class name of the mechanism's login module.
pub fn module(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => PLAIN,
        Mechanism::Scram(_) => SCRAM,
        Mechanism::OauthBearer => OAUTH,
        Mechanism::AwsMskIam => IAM,
    }
}

/// A login module and its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub module: Module,
    options: BTreeMap<String, Secret>,
}

impl Entry {
    /// Parses `sasl.jaas.config`.
    ///
    /// # Errors
    /// A syntax error, or an unsupported module or option. No error quotes a value, which may be a password.
    pub fn read(text: &str) -> Result<Entry, String> {
        Entry::read_allowing(text, &[])
    }

    /// As [`Entry::read`], for a caller that also honours the `allowed` options.
    ///
    /// # Errors
    /// As [`Entry::read`].
    pub fn read_allowing(text: &str, allowed: &[&str]) -> Result<Entry, String> {
        let mut tokens = tokens(text)?.into_iter();
        let Some(Token::Word(name)) = tokens.next() else {
            return Err("it does not begin with a login module".to_owned());
        };

        let module = Module::named(&name).ok_or_else(|| {
            format!("the login module {name} is not available; use {PLAIN}, {SCRAM}, {OAUTH} or {IAM}")
        })?;
        let entry = Entry { module, options: options(&mut tokens)? };
        if tokens.next().is_some() {
            return Err("it has more than one login module".to_owned());
        }
        entry.check(allowed).map(|()| entry)
    }

    fn check(&self, allowed: &[&str]) -> Result<(), String> {
        let known = |key: &str| {
            let own = ["username", "password", "serviceName", "debug"].contains(&key);
            match self.module {
                Module::Plain => own || key.starts_with(USER_PREFIX),
                Module::Scram => own,
                Module::Oauth => TLS_SETTINGS.contains(&key),
                Module::Iam => false,
            }
        };

        match self.options.keys().find(|key| !known(key) && !allowed.contains(&key.as_str())) {
            Some(key) => Err(format!("the option {key} is not available")),
            None => Ok(()),
        }
    }

    /// The value of an option.
    pub fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(Secret::expose)
    }

    /// The `username` and `password` options, with which this side authenticates as a client.
    pub fn own(&self) -> Option<Credentials> {
        let user = self.options.get("username")?;
        let password = self.options.get("password")?;
        Some(Credentials { user: user.expose().to_owned(), password: password.clone() })
    }

    /// The options `user_<name>`.
    pub fn users(&self) -> PlainUsers {
        let one =
            |(key, password): (&String, &Secret)| Some((key.strip_prefix(USER_PREFIX)?.to_owned(), password.clone()));
        PlainUsers::new(self.options.iter().filter_map(one))
    }
}

/// The sections of a JAAS file (`sun.security.provider.ConfigFile`). Unsupported modules are skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JaasFile(BTreeMap<String, Vec<Entry>>);

impl JaasFile {
    /// `${name}` in a value is replaced from `system_properties`.
    ///
    /// # Errors
    /// The syntax is wrong, or a property is undefined. No error quotes a value.
    pub fn read(text: &str, system_properties: &BTreeMap<String, String>) -> Result<JaasFile, String> {
        let mut tokens = tokens(text)?.into_iter();
        let mut sections = BTreeMap::new();
        while let Some(first) = tokens.next() {
            let (Token::Word(name), Some(Token::Symbol('{'))) = (first, tokens.next()) else {
                return Err("a section must begin with `Name {`".to_owned());
            };
            let entries =
                section(&mut tokens, system_properties).map_err(|reason| format!("section {name}: {reason}"))?;
            if sections.insert(name.clone(), entries).is_some() {
                return Err(format!("section {name} appears twice"));
            }
        }

        Ok(JaasFile(sections))
    }

    /// Adds a server section with PLAIN and SCRAM modules, for one listener or all. `own` is a PLAIN user too.
    pub fn add_server(&mut self, listener: Option<&str>, own: Option<&Credentials>, users: &[Credentials]) {
        let mut options = BTreeMap::new();
        if let Some(Credentials { user, password }) = own {
            options.extend([("username".to_owned(), Secret::new(user)), ("password".to_owned(), password.clone())]);
        }
        let scram = Entry { module: Module::Scram, options: options.clone() };
        options.extend(
            own.into_iter().chain(users).map(|one| (format!("{USER_PREFIX}{}", one.user), one.password.clone())),
        );
        self.0.insert(server_section(listener), vec![Entry { module: Module::Plain, options }, scram]);
    }

    /// The module for a listener's mechanism: from the section `<listener>.KafkaServer` if there is one, else from
    /// `KafkaServer` (`JaasContext.java`). Among modules of one class, the first value of each option counts.
    ///
    /// # Errors
    /// The module has an unsupported option.
    pub fn server_entry(&self, listener: &str, mechanism: Mechanism) -> Result<Option<Entry>, String> {
        let section = [Some(listener), None].into_iter().find_map(|name| self.0.get_key_value(&server_section(name)));
        let Some((name, entries)) = section else { return Ok(None) };
        let merged =
            entries.iter().filter(|entry| entry.module.serves(mechanism)).cloned().reduce(|first, mut later| {
                later.options.extend(first.options);
                later
            });
        merged
            .iter()
            .try_for_each(|entry| entry.check(&[]))
            .map_err(|reason| format!("JAAS section {name}: {reason}"))?;
        Ok(merged)
    }
}

fn server_section(listener: Option<&str>) -> String {
    listener.map_or_else(|| "KafkaServer".to_owned(), |name| format!("{}.KafkaServer", name.to_ascii_lowercase()))
}

/// The modules up to `};`.
fn section(
    tokens: &mut impl Iterator<Item = Token>,
    properties: &BTreeMap<String, String>,
) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    loop {
        match tokens.next() {
            Some(Token::Word(class)) => {
                let expand = |(key, value): (String, Secret)| match expand(value.expose(), properties) {
                    Some(value) => Ok((key, Secret::new(value))),
                    None => Err(format!("the option {key} names an undefined system property; set it with -D")),
                };
                let options = options(tokens)?;
                if let Some(module) = Module::named(&class) {
                    entries.push(Entry { module, options: options.into_iter().map(expand).collect::<Result<_, _>>()? });
                }
            }
            Some(Token::Symbol('}')) if matches!(tokens.next(), Some(Token::Symbol(';'))) => return Ok(entries),
            _ => return Err("it does not end with `};`".to_owned()),
        }
    }
}

fn expand(mut text: &str, properties: &BTreeMap<String, String>) -> Option<String> {
    let mut expanded = String::new();
    while let Some((before, (name, after))) = text.split_once("${").and_then(|(a, b)| Some((a, b.split_once('}')?))) {
        expanded += before;
        expanded += if name == "/" { name } else { properties.get(name)? };
        text = after;
    }
    Some(expanded + text)
}

/// A module's control flag, then `name=value` up to the semicolon.
fn options(tokens: &mut impl Iterator<Item = Token>) -> Result<BTreeMap<String, Secret>, String> {
    if !matches!(tokens.next(), Some(Token::Word(flag)) if FLAGS.contains(&flag.to_ascii_lowercase().as_str())) {
        return Err(format!("the login module must be followed by one of {}", FLAGS.join(", ")));
    }

    let mut options = BTreeMap::new();
    loop {
        match tokens.next() {
            Some(Token::Symbol(';')) => return Ok(options),
            Some(Token::Word(key)) => match (tokens.next(), tokens.next()) {
                (Some(Token::Symbol('=')), Some(Token::Word(value))) => {
                    options.insert(key, Secret::new(value));
                }
                _ => return Err(format!("the option {key} has no value; write it as {key}=\"…\"")),
            },
            Some(Token::Symbol(_)) => return Err("an option has no name".to_owned()),
            None => return Err("it does not end with a semicolon".to_owned()),
        }
    }
}

enum Token {
    Word(String),
    Symbol(char),
}

/// Tokenizes like `java.io.StreamTokenizer` with Kafka's settings: words, quoted strings with escapes, and comments.
fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if first.is_whitespace() {
            rest = &rest[first.len_utf8()..];
        } else if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").map_or("", |(_, after)| after);
        } else if first == '/' {
            // `StreamTokenizer` starts a comment at a single slash.
            rest = rest.split_once(['\n', '\r']).map_or("", |(_, after)| after);
        } else if first == '"' || first == '\'' {
            let (word, after) = quoted(&rest[1..], first)?;
            tokens.push(Token::Word(word));
            rest = after;
        } else if is_word(first) {
            let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
            tokens.push(Token::Word(rest[..end].to_owned()));
            rest = &rest[end..];
        } else {
            tokens.push(Token::Symbol(first));
            rest = &rest[first.len_utf8()..];
        }
    }

    Ok(tokens)
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_$.*".contains(c) || c >= '\u{a0}'
}

/// Returns the unescaped string up to the closing quote, and the remaining input.
fn quoted(text: &str, quote: char) -> Result<(String, &str), String> {
    let mut word = String::new();
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            _ if c == quote => return Ok((word, &text[at + 1..])),
            '\n' | '\r' => break,
            '\\' => match chars.next() {
                Some((_, 'n')) => word.push('\n'),
                Some((_, 't')) => word.push('\t'),
                Some((_, 'r')) => word.push('\r'),
                Some((_, 'a')) => word.push('\x07'),
                Some((_, 'b')) => word.push('\x08'),
                Some((_, 'f')) => word.push('\x0c'),
                Some((_, 'v')) => word.push('\x0b'),
                Some((_, first @ '0'..='7')) => {
                    let more = std::iter::from_fn(|| chars.next_if(|(_, c)| c.is_digit(8)).map(|(_, c)| c));
                    let digits = [first].into_iter().chain(more.take(if first <= '3' { 2 } else { 1 }));
                    word.push(char::from(digits.fold(0, |code, digit| code * 8 + (digit as u8 - b'0'))));
                }
                Some((_, other)) => word.push(other),
                None => break,
            },
            _ => word.push(c),
        }
    }

    Err("a quote is not closed".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kafkas_examples() {
        let text = format!(
            "{PLAIN} required \\\n username=\"admin\" password='admin-secret' user_admin=\"admin-secret\" user_alice=\"a\\\"b;c\";"
        );
        let entry = Entry::read(&text.replace("\\\n", "")).unwrap();
        let own = entry.own().unwrap();
        assert_eq!((entry.module, own.user.as_str(), own.password.expose()), (Module::Plain, "admin", "admin-secret"));
        let secret = |text| Secret::new(text);
        let users = [("admin".to_owned(), secret("admin-secret")), ("alice".to_owned(), secret("a\"b;c"))];
        assert_eq!(entry.users(), PlainUsers::new(users));
        let entry = Entry::read(&format!("// ours\n{SCRAM} Required; /* done */")).unwrap();
        assert_eq!((entry.module, entry.own()), (Module::Scram, None));
    }

    #[test]
    fn files_follow_javas_grammar_and_kafkas_choice_of_section() {
        let text = format!(
            "Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required password=\"${{unset}}\"; }};\r\
             KafkaServer {{ {PLAIN} required user_ann=\"n}}e//w\" // text\r user_bob='\\101${{p}}';\n\
               {SCRAM} optional username=b password=c; {PLAIN} required user_ann=later user_cy=d; }};\n\
             // KafkaServer {{ {PLAIN} required user_ann=\"revoked\"; }};\n\
             /* KafkaServer {{ }}; */ inner.KafkaServer {{ {PLAIN} required user_node=e; }};"
        );
        let file = JaasFile::read(&text, &BTreeMap::from([("p".to_owned(), "B".to_owned())])).unwrap();
        let users = |listener| file.server_entry(listener, Mechanism::Plain).unwrap().unwrap().users();
        let expected =
            |all: &[(&str, &str)]| PlainUsers::new(all.iter().map(|(u, p)| ((*u).to_owned(), Secret::new(*p))));
        assert_eq!(users("OUTER"), expected(&[("ann", "n}e//w"), ("bob", "AB"), ("cy", "d")]));
        assert_eq!(users("INNER"), expected(&[("node", "e")]));
        let scram = Mechanism::from_name("SCRAM-SHA-256").unwrap();
        assert_eq!(file.server_entry("OUTER", scram).unwrap().unwrap().own().unwrap().user, "b");
        assert_eq!(file.server_entry("INNER", scram), Ok(None));
        for bad in ["A { }; A { };", "A { }", "A", &format!("A {{ {PLAIN} required password=\"hush${{x}}\"; }};")] {
            assert!(!JaasFile::read(bad, &BTreeMap::new()).unwrap_err().contains("hush"), "{bad}");
        }
    }

    #[test]
    fn invalid_configs_are_rejected_without_leaking_passwords() {
        for bad in [
            "".to_owned(),
            "com.sun.security.auth.module.Krb5LoginModule required;".to_owned(),
            format!("{PLAIN};"),
            format!("{PLAIN} maybe username=\"hush\";"),
            format!("{PLAIN} required username=\"a\" password=\"hush\""),
            format!("{PLAIN} required username=\"a\" password=\"hush;"),
            format!("{PLAIN} required username \"hush\";"),
            format!("{PLAIN} required; {SCRAM} required password=\"hush\";"),
            format!("{SCRAM} required user_alice=\"hush\";"),
            format!("{SCRAM} required tokenauth=\"hush\";"),
        ] {
            let reason = Entry::read(&bad).unwrap_err();
            assert!(!reason.contains("hush"), "{reason}");
        }
    }
}
