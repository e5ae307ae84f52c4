//! Parses condition, update and projection expressions.
//!
//! ```text
//! condition = all {"OR" all}                       update = clause {clause}
//! all       = test {"AND" test}                    clause = "SET" path "=" term [("+" | "-") term] {"," ...}
//! test      = "NOT" test                                  | "REMOVE" path {"," ...}
//!           | "(" condition ")"                           | ("ADD" | "DELETE") path :value {"," ...}
//!           | function "(" operands ")"            term   = path | :value
//!           | operand comparator operand                  | "if_not_exists(" path "," term ")"
//!           | operand "IN" "(" operands ")"               | "list_append(" term "," term ")"
//!           | operand "BETWEEN" operand "AND" operand
//! operand   = path | :value | "size(" path ")"     path   = name {"." name | "[" index "]"}
//! ```

use std::collections::BTreeMap;

use millrace_aws::Error;
use millrace_leases::limits::{self, MAX_ITEM_BYTES};
use millrace_leases::{
    Action, Comparator, Condition, Edit, Item, Operand, Path, Projection, Step, Term, Test, Update, Value, codec,
};

use crate::values::{Attributes, item};

const MAX_DEPTH: usize = 16;
/// Each use of a value copies it. The copies may add this much to the request.
const MAX_REPEATED_BYTES: usize = MAX_ITEM_BYTES / 16;
const FUNCTIONS: [(&str, Test); 3] =
    [("attribute_type", Test::HasType), ("begins_with", Test::BeginsWith), ("contains", Test::Contains)];
const TYPES: [&str; 10] = ["B", "BOOL", "BS", "L", "M", "N", "NS", "NULL", "S", "SS"];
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

    pub fn updates(&mut self, text: &str) -> Result<Action, Error> {
        Parser { member: "UpdateExpression", rest: text, placeholders: self }.updates()
    }

    pub fn projection(&mut self, text: &str) -> Result<Projection, Error> {
        let mut parser = Parser { member: "ProjectionExpression", rest: text, placeholders: self };
        let mut paths = parser.list(Parser::path)?;
        parser.expect("")?;

        paths.sort();
        parser.check_distinct(paths.iter()).map(|()| Projection::new(paths))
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

    fn unexpected(&self, token: &str) -> Error {
        match token {
            "" => self.invalid("Syntax error; the expression is incomplete"),
            _ => self.invalid(format_args!("Syntax error; token: \"{token:.100}\"")),
        }
    }

    /// Takes a function's name and its parenthesis. Without one, the name is an attribute's.
    fn accept_call(&mut self, function: &str) -> bool {
        let before = self.rest;
        let is_call = self.next() == function && self.accept("(");
        if !is_call {
            self.rest = before;
        }
        is_call
    }

    fn list<T>(&mut self, one: impl Fn(&mut Self) -> Result<T, Error>) -> Result<Vec<T>, Error> {
        let mut list = vec![one(self)?];
        while self.accept(",") {
            list.push(one(self)?);
        }
        Ok(list)
    }

    fn check_distinct<'p>(&self, sorted: impl Iterator<Item = &'p Path> + Clone) -> Result<(), Error> {
        if sorted.clone().zip(sorted.skip(1)).any(|(first, next)| next.starts_with(first)) {
            return Err(self.invalid("Two document paths overlap with each other"));
        }
        Ok(())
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
            let condition = Condition::exists(self.path()?);
            self.expect(")")?;
            return Ok(if exists { condition } else { Condition::Not(Box::new(condition)) });
        }

        match FUNCTIONS.into_iter().find(|(name, _)| self.accept_call(name)) {
            Some((_, test)) => self.function(test),
            None => self.comparison(),
        }
    }

    fn function(&mut self, test: Test) -> Result<Condition, Error> {
        let left = self.operand()?;
        self.expect(",")?;
        let right = self.operand()?;
        self.expect(")")?;

        if test == Test::HasType
            && !matches!(&right, Operand::Value(Value::Text(name)) if TYPES.contains(&name.as_str()))
        {
            return Err(self.invalid(format_args!("attribute_type takes a string that is one of {}", TYPES.join(", "))));
        }
        Ok(Condition::test(left, test, right))
    }

    fn comparison(&mut self) -> Result<Condition, Error> {
        let left = self.operand()?;
        if self.accept("IN") {
            self.expect("(")?;
            let any = self.list(|parser| parser.compare_again(&left, Comparator::Equal))?;
            return self.expect(")").map(|()| Condition::Any(any));
        }
        if self.accept("BETWEEN") {
            let lower = self.compare_again(&left, Comparator::GreaterOrEqual)?;
            self.expect("AND")?;
            return Ok(Condition::All(vec![lower, self.compare_again(&left, Comparator::LessOrEqual)?]));
        }

        let token = self.next();
        let (_, comparator) =
            COMPARATORS.into_iter().find(|(text, _)| *text == token).ok_or_else(|| self.unexpected(token))?;
        Ok(Condition::test(left, Test::Compare(comparator), self.operand()?))
    }

    /// Compares a copy of `left` with the next operand.
    fn compare_again(&mut self, left: &Operand, comparator: Comparator) -> Result<Condition, Error> {
        self.charge(codec::encode(left).len())?;
        Ok(Condition::test(left.clone(), Test::Compare(comparator), self.operand()?))
    }

    fn operand(&mut self) -> Result<Operand, Error> {
        if self.accept_call("size") {
            let path = self.path()?;
            return self.expect(")").map(|()| Operand::Size(path));
        }
        if self.peek().starts_with(':') { self.value().map(Operand::Value) } else { self.path().map(Operand::Path) }
    }

    fn updates(&mut self) -> Result<Action, Error> {
        let mut edits = Vec::new();
        while edits.is_empty() || !self.peek().is_empty() {
            let keyword = self.next();
            let edit: fn(&mut Self) -> Result<Edit, Error> = match keyword.to_ascii_uppercase().as_str() {
                "SET" => Parser::assignment,
                "REMOVE" => |_| Ok(Edit::Update(Update::Remove)),
                "ADD" => |parser| Ok(Edit::Update(Update::Add(parser.value()?))),
                "DELETE" => |parser| parser.value().map(Edit::Delete),
                _ => return Err(self.unexpected(keyword)),
            };
            edits.extend(self.list(|parser| Ok((parser.path()?, edit(parser)?)))?);
        }

        edits.sort_by(|a, b| a.0.cmp(&b.0));
        self.check_distinct(edits.iter().map(|(path, _)| path)).map(|()| Action::edit(edits))
    }

    fn assignment(&mut self) -> Result<Edit, Error> {
        self.expect("=")?;
        let first = self.term(0)?;

        Ok(if self.accept("+") {
            Edit::Assign(Term::Sum(Box::new([first, self.term(0)?])))
        } else if self.accept("-") {
            Edit::Assign(Term::Difference(Box::new([first, self.term(0)?])))
        } else if let Term::Value(value) = first {
            Edit::Update(Update::Set(value))
        } else {
            Edit::Assign(first)
        })
    }

    fn term(&mut self, depth: usize) -> Result<Term, Error> {
        if depth > MAX_DEPTH {
            return Err(self.invalid(format_args!("it has more than {MAX_DEPTH} levels of functions")));
        }

        if self.accept_call("if_not_exists") {
            Ok(Term::IfNotExists(self.path()?, Box::new(self.last_argument(depth)?)))
        } else if self.accept_call("list_append") {
            Ok(Term::ListAppend(Box::new([self.term(depth + 1)?, self.last_argument(depth)?])))
        } else if self.peek().starts_with(':') {
            self.value().map(Term::Value)
        } else {
            self.path().map(Term::Path)
        }
    }

    fn last_argument(&mut self, depth: usize) -> Result<Term, Error> {
        self.expect(",")?;
        let term = self.term(depth + 1)?;
        self.expect(")").map(|()| term)
    }

    fn path(&mut self) -> Result<Path, Error> {
        let mut path = Path::top(self.name()?);
        while path.steps.len() < limits::MAX_DEPTH {
            if self.accept(".") {
                path.steps.push(Step::Name(self.name()?));
            } else if self.accept("[") {
                let token = self.next();
                path.steps.push(Step::Index(token.parse().map_err(|_| self.unexpected(token))?));
                self.expect("]")?;
            } else {
                return Ok(path);
            }
        }
        Err(self.invalid(format_args!("a document path has more than {} levels", limits::MAX_DEPTH)))
    }

    fn name(&mut self) -> Result<String, Error> {
        let token = self.next();
        match token.chars().next() {
            Some('#') => {
                let name = self.placeholders.names.get(token).filter(|name| !name.is_empty());
                let name = name.ok_or_else(|| self.undefined("name", token))?.clone();
                self.charge(name.len()).map(|()| name)
            }

            Some(first) if first.is_ascii_alphabetic() && self.peek() == "(" => {
                Err(self.invalid(format_args!("the function {token:.100} does not exist, or is not allowed here")))
            }
            Some(first) if first.is_ascii_alphabetic() || first == '_' => Ok(token.to_owned()),
            _ => Err(self.unexpected(token)),
        }
    }

    fn value(&mut self) -> Result<Value, Error> {
        if !self.peek().starts_with(':') {
            return Err(self.unexpected(self.peek()));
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
    fn an_error_names_its_cause() {
        let nested = format!("{}a = :x{}", "(".repeat(17), ")".repeat(17));
        for (text, cause) in [
            ("a BETWEEN :x OR :x", "token: \"OR\""),
            ("ends_with(a, :x)", "the function ends_with"),
            ("a[b] = :x", "token: \"b\""),
            ("attribute_type(a, :x)", "one of B, BOOL"),
            (":big IN (a, b, c)", "repeated placeholders"),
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
            [("SET a.b = :x REMOVE a", "overlap"), ("SET a = :x REMOVE #a", "overlap"), ("DELETE a", "incomplete")]
        {
            assert!(placeholders().updates(text).unwrap_err().message.contains(cause), "{text}");
        }
    }
}
