//! Parses condition and update expressions.
//!
//! ```text
//! condition = all {"OR" all}            update = clause {clause}
//! all       = test {"AND" test}         clause = "SET" name "=" :value {"," ...}
//! test      = "NOT" test                       | "REMOVE" name {"," ...}
//!           | "(" condition ")"                | "ADD" name :value {"," ...}
//!           | ("attribute_exists" | "attribute_not_exists") "(" name ")"
//!           | name ("=" | "<>" | "<" | "<=" | ">" | ">=") :value
//! ```

use std::collections::BTreeMap;

use millrace_aws::Error;
use millrace_leases::limits::MAX_ITEM_BYTES;
use millrace_leases::{Comparator, Condition, Item, Update, Value, codec};

use crate::values::{Attributes, item};

const MAX_DEPTH: usize = 16;
/// Each use of a value copies it. The copies may add this much to the request.
const MAX_REPEATED_BYTES: usize = MAX_ITEM_BYTES / 16;
const COMPARATORS: [(&str, Comparator); 6] = [
    ("=", Comparator::Equal),
    ("<>", Comparator::NotEqual),
    ("<", Comparator::Less),
    ("<=", Comparator::LessOrEqual),
    (">", Comparator::Greater),
    (">=", Comparator::GreaterOrEqual),
];

/// `ExpressionAttributeNames` and `ExpressionAttributeValues`.
pub struct Placeholders {
    names: BTreeMap<String, String>,
    values: Item,
    /// How many bytes the expressions may still copy.
    budget: usize,
}

impl Placeholders {
    pub fn new(names: Option<BTreeMap<String, String>>, values: Option<Attributes>) -> Result<Placeholders, Error> {
        let names = names.unwrap_or_default();
        let values = item(values.unwrap_or_default())?;

        // Twice, for a value that an update sets and its condition tests.
        let given = names.values().map(String::len).chain(values.values().map(size)).sum::<usize>();
        Ok(Placeholders { names, values, budget: 2 * given + MAX_REPEATED_BYTES })
    }

    /// `member` names the expression in errors.
    pub fn condition(&mut self, member: &'static str, text: &str) -> Result<Condition, Error> {
        let mut parser = Parser { member, rest: text, placeholders: self };
        let condition = parser.condition(0)?;
        parser.expect("").map(|()| condition)
    }

    pub fn updates(&mut self, text: &str) -> Result<BTreeMap<String, Update>, Error> {
        Parser { member: "UpdateExpression", rest: text, placeholders: self }.updates()
    }
}

fn size(value: &Value) -> usize {
    codec::encode(value).len()
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

struct Parser<'a> {
    member: &'static str,
    rest: &'a str,
    placeholders: &'a mut Placeholders,
}

impl<'a> Parser<'a> {
    /// The next token; empty at the end.
    fn peek(&self) -> &'a str {
        let rest = self.rest.trim_start();
        let Some(first) = rest.chars().next() else { return "" };
        let length = match first {
            _ if ["<>", "<=", ">="].iter().any(|pair| rest.starts_with(pair)) => 2,
            _ if is_word(first) || matches!(first, '#' | ':') => {
                rest[1..].find(|c| !is_word(c)).map_or(rest.len(), |at| at + 1)
            }
            _ => first.len_utf8(),
        };
        &rest[..length]
    }

    fn next(&mut self) -> &'a str {
        let token = self.peek();
        self.rest = &self.rest.trim_start()[token.len()..];
        token
    }

    fn accept(&mut self, keyword: &str) -> bool {
        let is_next = self.peek().eq_ignore_ascii_case(keyword);
        if is_next {
            self.next();
        }
        is_next
    }

    fn expect(&mut self, token: &str) -> Result<(), Error> {
        if self.accept(token) { Ok(()) } else { Err(self.unexpected(self.peek())) }
    }

    fn invalid(&self, why: impl std::fmt::Display) -> Error {
        Error::validation(format!("Invalid {}: {why}", self.member))
    }

    fn unsupported(&self, what: impl std::fmt::Display) -> Error {
        self.invalid(format_args!("lease tables do not support {what}"))
    }

    fn unexpected(&self, token: &str) -> Error {
        match token.to_ascii_uppercase().as_str() {
            "" => self.invalid("Syntax error; the expression is incomplete"),
            "." | "[" => self.unsupported("nested attributes"),
            "+" | "-" => self.unsupported("arithmetic; use ADD"),
            keyword @ ("BETWEEN" | "IN" | "DELETE") => self.unsupported(keyword),
            _ => self.invalid(format_args!("Syntax error; token: \"{token:.100}\"")),
        }
    }

    fn condition(&mut self, depth: usize) -> Result<Condition, Error> {
        let mut any = vec![self.all(depth)?];
        while self.accept("OR") {
            any.push(self.all(depth)?);
        }
        Ok(if any.len() == 1 { any.remove(0) } else { Condition::Any(any) })
    }

    fn all(&mut self, depth: usize) -> Result<Condition, Error> {
        let mut all = vec![self.test(depth)?];
        while self.accept("AND") {
            all.push(self.test(depth)?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Condition::All(all) })
    }

    fn test(&mut self, depth: usize) -> Result<Condition, Error> {
        if depth > MAX_DEPTH {
            return Err(self.invalid(format_args!("it has more than {MAX_DEPTH} levels of parentheses and NOT")));
        }
        if self.accept("NOT") {
            return Ok(Condition::Not(Box::new(self.test(depth + 1)?)));
        }
        if self.accept("(") {
            let inner = self.condition(depth + 1)?;
            return self.expect(")").map(|()| inner);
        }
        if matches!(self.peek(), "attribute_exists" | "attribute_not_exists") {
            let exists = self.next() == "attribute_exists";
            self.expect("(")?;
            let name = self.name()?;
            self.expect(")")?;
            return Ok(if exists { Condition::Exists(name) } else { Condition::absent(name) });
        }

        let name = self.name()?;
        let token = self.next();
        let (_, comparator) =
            COMPARATORS.into_iter().find(|(text, _)| *text == token).ok_or_else(|| self.unexpected(token))?;
        Ok(Condition::Compare(name, comparator, self.value()?))
    }

    fn updates(&mut self) -> Result<BTreeMap<String, Update>, Error> {
        let mut updates = BTreeMap::new();
        loop {
            let keyword = self.next();
            let clause = keyword.to_ascii_uppercase();
            if !matches!(clause.as_str(), "SET" | "REMOVE" | "ADD") {
                return Err(self.unexpected(keyword));
            }

            loop {
                let name = self.name()?;
                let update = match clause.as_str() {
                    "SET" => self.expect("=").and_then(|()| self.value()).map(Update::Set)?,
                    "ADD" => Update::Add(self.value()?),
                    _ => Update::Remove,
                };
                if updates.insert(name, update).is_some() {
                    return Err(self.invalid("Two document paths overlap with each other"));
                }
                if !self.accept(",") {
                    break;
                }
            }

            if self.peek().is_empty() {
                return Ok(updates);
            }
        }
    }

    fn name(&mut self) -> Result<String, Error> {
        let token = self.next();
        match token.chars().next() {
            Some('#') => {
                let name = self.placeholders.names.get(token).filter(|name| !name.is_empty());
                let name = name.ok_or_else(|| self.undefined("name", token))?.clone();
                self.charge(name.len()).map(|()| name)
            }
            Some(':') => Err(self.unsupported("a value in place of an attribute")),
            Some(first) if first.is_ascii_alphabetic() && self.peek() == "(" => {
                Err(self.unsupported(format_args!("the function {token:.100}")))
            }
            Some(first) if first.is_ascii_alphabetic() || first == '_' => Ok(token.to_owned()),
            _ => Err(self.unexpected(token)),
        }
    }

    fn value(&mut self) -> Result<Value, Error> {
        if !self.peek().starts_with(':') {
            self.name()?;
            return Err(self.unsupported("an attribute in place of a value; for arithmetic, use ADD"));
        }

        let token = self.next();
        let value = self.placeholders.values.get(token).ok_or_else(|| self.undefined("value", token))?.clone();
        self.charge(size(&value)).map(|()| value)
    }

    fn undefined(&self, kind: &str, token: &str) -> Error {
        self.invalid(format_args!("An expression attribute {kind} used in the expression is not defined: {token:.100}"))
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        let left = self.placeholders.budget.checked_sub(bytes);
        let too_large = || self.invalid(format_args!("its repeated placeholders exceed {MAX_REPEATED_BYTES} bytes"));
        self.placeholders.budget = left.ok_or_else(too_large)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use millrace_aws_model::dynamodb::AttributeValue;

    use super::*;

    fn placeholders() -> Placeholders {
        let text = |text: String| AttributeValue { s: Some(text), ..Default::default() };
        let values = [(":x".to_owned(), text("x".into())), (":big".to_owned(), text("x".repeat(100_000)))];
        Placeholders::new(Some([("#a".to_owned(), "a".to_owned())].into()), Some(values.into())).unwrap()
    }

    #[test]
    fn not_binds_before_and_before_or() {
        let item = Item::from([("a".to_owned(), Value::Text("x".into()))]);
        for (text, holds) in [
            ("#a = :x or b = :x AND c = :x", true),
            ("(#a=:x OR b=:x)AND c=:x", false),
            ("NOT a = :x OR attribute_exists (a)", true),
            ("not(a >= :x or attribute_not_exists(b))", false),
            ("b <> :x AND NOT b < :x AND a < :big", true),
        ] {
            assert_eq!(placeholders().condition("C", text).unwrap().holds(&item), holds, "{text}");
        }
    }

    #[test]
    fn what_is_not_supported_is_named() {
        let nested = format!("{}a = :x{}", "(".repeat(17), ")".repeat(17));
        for (text, cause) in [
            ("a BETWEEN :x AND :x", "support BETWEEN"),
            ("begins_with(a, :x)", "the function begins_with"),
            ("a.b = :x", "nested attributes"),
            ("a = b", "in place of a value"),
            ("a = :y", "not defined: :y"),
            ("#b = :x", "not defined: #b"),
            ("a = :x é", "token: \"é\""),
            ("a =", "incomplete"),
            (&nested, "16 levels"),
            ("a = :big OR b = :big OR c = :big", "repeated placeholders"),
        ] {
            let error = placeholders().condition("C", text).unwrap_err();
            assert!(error.message.contains(cause), "{text}: {error}");
        }

        for (text, cause) in
            [("SET a = :x + :x", "ADD"), ("SET a = :x REMOVE #a", "overlap"), ("DELETE a :x", "DELETE")]
        {
            assert!(placeholders().updates(text).unwrap_err().message.contains(cause), "{text}");
        }
    }
}
