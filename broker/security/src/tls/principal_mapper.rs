//! Maps a distinguished name to a principal (`SslPrincipalMapper.java`, KIP-371).

use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::error::TlsError;
use super::java_pattern;

const SETTING: &str = "ssl.principal.mapping.rules";

/// Kafka's pattern for one rule. Groups: 1 DEFAULT, 2 pattern, 4 replacement, 6 case.
const RULE: &str = r"(DEFAULT)|RULE:((\\.|[^\\/])*)/((\\.|[^\\/])*)/([LU]?).*?|(.*?)";

#[expect(clippy::unwrap_used, reason = "the patterns are constants, and a test uses them")]
static SPLITTER: LazyLock<Regex> = LazyLock::new(|| Regex::new(&format!(r"\s*({RULE})\s*(,\s*|$)")).unwrap());
#[expect(clippy::unwrap_used, reason = "the patterns are constants, and a test uses them")]
static PARSER: LazyLock<Regex> = LazyLock::new(|| Regex::new(&format!(r"\A(?:{RULE})")).unwrap());

/// `ssl.principal.mapping.rules`. The first matching rule wins.
#[derive(Debug, Clone)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    /// Keeps the distinguished name.
    Default,
    Replace(Box<Replace>),
}

#[derive(Debug, Clone)]
struct Replace {
    /// Anchored. Decides whether the rule applies.
    whole: Regex,
    /// Unanchored. Every match is replaced.
    pattern: Regex,
    replacement: Vec<Piece>,
    case: Case,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    Group(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl PrincipalRules {
    /// Parses a list of `DEFAULT` and `RULE:pattern/replacement/[L|U]`.
    ///
    /// # Errors
    /// A malformed rule, or a pattern with backreferences or look-around, which Java supports and `regex` does not.
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let invalid = |rule: &str, reason: &str| TlsError::value(SETTING, rule, reason);
        let mut rules = Vec::new();
        for split in SPLITTER.captures_iter(text.trim()) {
            let rule = &split[1];
            let parsed = PARSER.captures(rule).filter(|parsed| parsed[0].len() == rule.len());
            let Some(parsed) = parsed else {
                return Err(invalid(rule, "write DEFAULT, or RULE:pattern/replacement/ optionally followed by L or U"));
            };

            if parsed.get(1).is_some() {
                rules.push(Rule::Default);
            } else if let Some(pattern) = parsed.get(2) {
                let case = match &parsed[6] {
                    "L" => Case::Lower,
                    "U" => Case::Upper,
                    _ => Case::Kept,
                };
                let replace =
                    Replace::new(pattern.as_str(), &parsed[4], case).map_err(|reason| invalid(rule, &reason))?;
                rules.push(Rule::Replace(Box::new(replace)));
            }
        }

        Ok(Self(rules))
    }

    /// The user name for a distinguished name. `None` if no rule matches, which rejects the client.
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::Replace(replace) => replace.apply(name),
        })
    }
}

impl Replace {
    fn new(pattern: &str, replacement: &str, case: Case) -> Result<Self, String> {
        let read = |pattern: &str| {
            Regex::new(pattern).map_err(|error| {
                // The lines before the last one repeat the pattern.
                let text = error.to_string();
                let cause = text.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
                format!("the pattern cannot be used: {cause}; Java's syntax is supported only in part")
            })
        };
        let pattern = &java_pattern::translate(pattern);
        let whole = read(&format!(r"\A(?:{pattern})\z"))?;
        let pattern = read(pattern)?;
        let replacement = pieces(replacement, pattern.captures_len() - 1)?;
        Ok(Self { whole, pattern, replacement, case })
    }

    fn apply(&self, name: &str) -> Option<String> {
        if !self.whole.is_match(name) {
            return None;
        }
        let replaced = self.replace_all(name);
        Some(match self.case {
            Case::Kept => replaced,
            Case::Lower => replaced.to_lowercase(),
            Case::Upper => replaced.to_uppercase(),
        })
    }

    /// Like Java's `replaceAll`, which also finds an empty match directly after another match.
    fn replace_all(&self, name: &str) -> String {
        let mut out = String::new();
        let mut copied = 0;
        let mut from = 0;
        while let Some(found) = self.pattern.captures_at(name, from) {
            let range = found.get_match().range();
            out += &name[copied..range.start];
            self.expand(&found, &mut out);
            copied = range.end;
            from = match name[range.end..].chars().next() {
                _ if !range.is_empty() => range.end,
                Some(next) => range.end + next.len_utf8(),
                None => break,
            };
        }

        out + &name[copied..]
    }

    fn expand(&self, found: &Captures<'_>, out: &mut String) {
        for piece in &self.replacement {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Group(group) => out.push_str(found.get(*group).map_or("", |group| group.as_str())),
            }
        }
    }
}

/// Parses Java's replacement syntax. `$1` is a group, taking as many digits as still name an existing group, and a
/// backslash escapes the next character. As in Kafka, a reference beyond the last group is literal text.
fn pieces(replacement: &str, groups: usize) -> Result<Vec<Piece>, String> {
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => text.extend(rest.next()),
            '$' => {
                let Some(first) = rest.peek().and_then(|c| c.to_digit(10)) else {
                    return Err("a $ in the replacement must be followed by a group number; write \\$ for a literal $"
                        .to_owned());
                };

                let mut group = first as usize;
                if group > 0 && groups == 0 {
                    // Kafka rejects every client that the rule matches.
                    return Err(format!(
                        "the pattern has no group, so ${group} would make all clients one user; put the name in parentheses"
                    ));
                }
                if group > groups {
                    text.push('$');
                    continue;
                }

                rest.next();
                while let Some(longer) = rest.peek().and_then(|c| c.to_digit(10)).map(|d| group * 10 + d as usize)
                    && longer <= groups
                {
                    group = longer;
                    rest.next();
                }
                pieces.extend([Piece::Text(std::mem::take(&mut text)), Piece::Group(group)]);
            }
            c => text.push(c),
        }
    }

    pieces.push(Piece::Text(text));
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rules: &str) -> Result<PrincipalRules, TlsError> {
        PrincipalRules::parse(rules)
    }

    /// The cases of `SslPrincipalMapperTest.java`.
    #[test]
    fn rules_that_kafka_accepts() {
        for rules in [
            "DEFAULT",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, DEFAULT",
            "RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/",
            "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L",
            "RULE:^cn=(.?),ou=(.?),dc=(.?),dc=(.?)$/$1@$2/U",
            "RULE:^CN=([^,ADEFLTU,]+)(,.*|$)/$1/",
            "RULE:^CN=([^,DEFAULT,]+)(,.*|$)/$1/",
        ] {
            assert!(parse(rules).is_ok_and(|parsed| !parsed.0.is_empty()), "{rules}");
        }
    }

    #[test]
    fn rules_that_kafka_rejects() {
        for rules in [
            "default",
            "DEFAUL",
            "DEFAULT/L",
            "DEFAULT/U",
            "RULE:CN=(.*?),OU=ServiceUsers.*/$1",
            "rule:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L/U",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/L",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/U",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/LU",
        ] {
            assert!(parse(rules).is_err(), "{rules}");
        }
    }

    #[test]
    fn names_become_users_as_in_kafka() {
        let rules = [
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L",
            "RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L",
            "RULE:^cn=(.*?),ou=(.*?),dc=(.*?),dc=(.*?)$/$1@$2/U",
            "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U",
            "DEFAULT",
        ];
        let rules = parse(&rules.join(", ")).unwrap();
        for (name, user) in [
            ("CN=Duke,OU=ServiceUsers,O=Org,C=US", "duke"),
            ("CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", "duke@sme"),
            ("cn=duke,ou=sme,dc=mycp,dc=com", "DUKE@SME"),
            ("cN=duke,OU=JavaSoft,O=Sun Microsystems", "DUKE"),
            ("OU=JavaSoft,O=Sun Microsystems,C=US", "OU=JavaSoft,O=Sun Microsystems,C=US"),
        ] {
            assert_eq!(rules.apply(name).as_deref(), Some(user));
        }
        let comma = parse(r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/,DEFAULT").unwrap();
        assert_eq!(comma.apply(r"CN=Tkac\, Adam,OU=ITZ,DC=geodis,DC=cz").as_deref(), Some(r"Tkac\, Adam"));
    }

    #[test]
    fn rules_are_split_as_in_kafka() {
        for (rules, count) in [
            ("", 0),
            ("RULE://", 1),
            ("RULE:/.*/L", 1),
            ("  RULE:// ,  DEFAULT  ", 2),
            ("  RULE:([A-Z]*)/$1/U   ,RULE:([a-z]+)/$1/,   DEFAULT  ", 3),
            (",   , , ,      , , ,   ", 0),
            (",,RULE://,,,DEFAULT,,", 2),
            (r"RULE:\**\/+/*/L,RULE:\/*\**/**/", 2),
            (r"RULE:,RULE:,/,RULE:,\//U,RULE:,/RULE:,/,RULE:,RULE:,/L,RULE:,/L,RULE:, DEFAULT, /DEFAULT/,DEFAULT", 5),
        ] {
            assert_eq!(parse(rules).unwrap().0.len(), count, "{rules}");
        }
    }

    #[test]
    fn replacements_behave_as_in_java() {
        let apply = |rule: &str, name: &str| parse(rule).unwrap().apply(name);
        assert_eq!(apply("RULE:.*/x/", "CN=a").as_deref(), Some("xx"), "Java finds the end as well");
        assert_eq!(apply("RULE:CN=(.)(.*)/$2$1$3$12/", "CN=ab").as_deref(), Some("ba$3a2"));
        assert_eq!(apply(r"RULE:CN=(.*)/\$\1$1/", "CN=a").as_deref(), Some("$1a"));
        assert_eq!(apply("RULE:CN=a/x/", "CN=ab"), None);
        assert!(parse("RULE:CN=(a)/$/").is_err());
        assert_eq!(apply("RULE:^CN=a$/$0/", "CN=a").as_deref(), Some("CN=a"));
        for rule in ["RULE:^CN=.*$/$1/", "RULE:^CN=(?:.*)$/user-$2/L", r"DEFAULT,RULE:\(.*\)/$1/"] {
            assert!(parse(rule).unwrap_err().to_string().contains("one user"), "{rule}");
        }
        assert!(parse("RULE:CN=(?=a)/x/").unwrap_err().to_string().contains("look-around"));
        assert!(parse(r"RULE:CN=([\w-.]+)/$1/").unwrap_err().to_string().contains("range"));
    }
}
