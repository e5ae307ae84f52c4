//! Filter criteria: the JSON patterns of EventBridge.

use std::net::IpAddr;
use std::ops::{Bound, RangeBounds};

use ipnet::IpNet;
use serde_json::{Map, Value};

const MAX_DEPTH: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Invalid filter pattern definition: {0}")]
pub struct PatternError(String);

fn invalid(why: impl Into<String>) -> PatternError {
    PatternError(why.into())
}

/// Matches an object if all of its rules do.
#[derive(Debug)]
pub struct Pattern(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Or(Vec<Pattern>),
    Nested(String, Pattern),
    /// Matches if any test does.
    Leaf(String, Vec<Test>),
}

#[derive(Debug)]
enum Test {
    Exists(bool),
    Equals(Value),
    Text {
        place: Place,
        text: String,
        ignores_case: bool,
    },
    /// The text between the stars.
    Wildcard(Vec<String>),
    Numeric(Vec<(Bound<f64>, Bound<f64>)>),
    AnythingBut(Vec<Test>),
    Cidr(IpNet),
}

#[derive(Debug, Clone, Copy)]
enum Place {
    Whole,
    Prefix,
    Suffix,
}

/// What a pattern expects of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expectation {
    Object,
    Text,
}

impl Pattern {
    pub fn parse(text: &str) -> Result<Pattern, PatternError> {
        Pattern::of(&serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?, 0)
    }

    fn of(pattern: &Value, depth: usize) -> Result<Pattern, PatternError> {
        let members = pattern.as_object().filter(|members| depth == 0 || !members.is_empty());
        let members = members.ok_or_else(|| invalid("a pattern must be an object with members"))?;
        if depth > MAX_DEPTH {
            return Err(invalid(format!("it has more than {MAX_DEPTH} levels")));
        }

        let rule = |(name, value): (&String, &Value)| match value {
            Value::Array(list) if list.is_empty() => Err(invalid(format!("the list of {name} is empty"))),
            Value::Array(list) if name == "$or" => {
                list.iter().map(|it| Pattern::of(it, depth + 1)).collect::<Result<_, _>>().map(Rule::Or)
            }
            Value::Array(list) => Ok(Rule::Leaf(name.clone(), list.iter().map(Test::of).collect::<Result<_, _>>()?)),
            Value::Object(_) => Ok(Rule::Nested(name.clone(), Pattern::of(value, depth + 1)?)),
            _ => Err(invalid(format!("{name} must be an object or a list"))),
        };

        let mut merged = Pattern(Vec::new());
        for member in members {
            merged.add(rule(member)?.split_at_dots(depth));
        }
        Ok(merged)
    }

    /// Joins `a.b` and `a.c`, so that one element of the list `a` must pass both.
    fn add(&mut self, rule: Rule) {
        let Rule::Nested(name, inner) = rule else { return self.0.push(rule) };

        match self.0.iter_mut().find(|it| matches!(it, Rule::Nested(other, _) if *other == name)) {
            Some(Rule::Nested(_, sibling)) => inner.0.into_iter().for_each(|rule| sibling.add(rule)),
            _ => self.0.push(Rule::Nested(name, inner)),
        }
    }

    /// Refuses a comparison that no text or number passes. Stored patterns of earlier releases may have one.
    pub fn check_satisfiable(&self) -> Result<(), PatternError> {
        self.0.iter().try_for_each(|rule| match rule {
            Rule::Or(alternatives) => alternatives.iter().try_for_each(Pattern::check_satisfiable),
            Rule::Nested(_, pattern) => pattern.check_satisfiable(),
            Rule::Leaf(name, tests) if tests.iter().any(Test::is_unsatisfiable) => {
                Err(invalid(format!("{name} has an empty range, or excludes an empty prefix or suffix")))
            }
            Rule::Leaf(..) => Ok(()),
        })
    }

    /// Whether a rule at the top, or below `$or`, expects this of the member `name`.
    pub fn expects(&self, name: &str, expectation: Expectation) -> bool {
        self.0.iter().any(|rule| match rule {
            Rule::Or(alternatives) => alternatives.iter().any(|pattern| pattern.expects(name, expectation)),
            Rule::Nested(member, _) => member == name && expectation == Expectation::Object,
            Rule::Leaf(member, _) => member == name && expectation == Expectation::Text,
        })
    }

    /// The rules for a top-level member pass if `is_skipped` holds for it.
    pub fn matches(&self, event: &Value, is_skipped: &dyn Fn(&str, Expectation) -> bool) -> bool {
        self.matches_in(&Vec::from_iter(Scope::of(event)), is_skipped)
    }

    fn matches_in(&self, scopes: &[Scope<'_>], is_skipped: &dyn Fn(&str, Expectation) -> bool) -> bool {
        self.0.iter().all(|rule| rule.matches_in(scopes, is_skipped))
    }

    /// One element of a list must pass all rules that the members outside it do not.
    fn matches_below(&self, scopes: &[Scope<'_>], name: &str) -> bool {
        let members = scopes.iter().filter_map(|scope| scope.get(name));
        let dotted = scopes.iter().filter_map(|scope| scope.below(name));
        let inner: Vec<Scope<'_>> = dotted.chain(members.clone().filter_map(Scope::of)).collect();

        let mut lists = members.filter(|it| it.is_array() && any_element(it, &|_| true)).peekable();
        let has_other_members = !inner.is_empty() || lists.peek().is_none();
        let open: Vec<&Rule> =
            self.0.iter().filter(|rule| !(has_other_members && rule.matches_in(&inner, &|_, _| false))).collect();

        open.is_empty()
            || lists.any(|list| {
                any_element(list, &|element| {
                    let scope = Scope::of(element);
                    open.iter().all(|rule| rule.matches_in(scope.as_slice(), &|_, _| false))
                })
            })
    }
}

impl Rule {
    fn matches_in(&self, scopes: &[Scope<'_>], is_skipped: &dyn Fn(&str, Expectation) -> bool) -> bool {
        match self {
            Rule::Or(alternatives) => alternatives.iter().any(|pattern| pattern.matches_in(scopes, is_skipped)),
            Rule::Nested(name, pattern) => is_skipped(name, Expectation::Object) || pattern.matches_below(scopes, name),
            Rule::Leaf(name, tests) => {
                let members: Vec<&Value> = scopes.iter().filter_map(|scope| scope.get(name)).collect();
                is_skipped(name, Expectation::Text) || tests.iter().any(|test| test.passes(&members))
            }
        }
    }

    fn split_at_dots(mut self, depth: usize) -> Rule {
        if let Rule::Nested(name, _) | Rule::Leaf(name, _) = &mut self
            && let Some((outer, inner)) = name.split_once('.').filter(|_| depth < MAX_DEPTH)
        {
            let outer = outer.to_owned();
            *name = inner.to_owned();
            return Rule::Nested(outer, Pattern(vec![self.split_at_dots(depth + 1)]));
        }
        self
    }
}

/// The members of an object whose names start with `prefix`. AWS takes `{"a.b": 1}` for `{"a": {"b": 1}}`.
struct Scope<'a> {
    members: &'a Map<String, Value>,
    prefix: String,
}

impl<'a> Scope<'a> {
    fn of(value: &'a Value) -> Option<Scope<'a>> {
        Some(Scope { members: value.as_object()?, prefix: String::new() })
    }

    fn get(&self, name: &str) -> Option<&'a Value> {
        self.members.get(&format!("{}{name}", self.prefix))
    }

    fn below(&self, name: &str) -> Option<Scope<'a>> {
        let prefix = format!("{}{name}.", self.prefix);
        self.members.keys().any(|member| member.starts_with(&prefix)).then_some(Scope { members: self.members, prefix })
    }
}

/// A list matches if one of its elements does.
fn any_element(value: &Value, matches: &dyn Fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(list) => list.iter().any(|element| any_element(element, matches)),
        single => matches(single),
    }
}

impl Test {
    fn of(test: &Value) -> Result<Test, PatternError> {
        let (operator, operand) = match test {
            Value::Object(members) => only_member(members)?,
            Value::Array(_) => return Err(invalid("a list cannot hold a list")),
            literal => return Ok(Test::Equals(literal.clone())),
        };

        let wrong_operand = || invalid(format!("the operand of {operator} has the wrong type"));
        let text = |operand: &Value| operand.as_str().map(str::to_owned).ok_or_else(wrong_operand);
        let affix = |place| match operand.get("equals-ignore-case") {
            Some(inner) => Ok(Test::Text { place, text: fold_case(&text(inner)?), ignores_case: true }),
            None => Ok(Test::Text { place, text: text(operand)?, ignores_case: false }),
        };

        match operator {
            "exists" => operand.as_bool().map(Test::Exists).ok_or_else(wrong_operand),
            "prefix" => affix(Place::Prefix),
            "suffix" => affix(Place::Suffix),
            "equals-ignore-case" => {
                Ok(Test::Text { place: Place::Whole, text: fold_case(&text(operand)?), ignores_case: true })
            }
            "wildcard" => Ok(Test::Wildcard(wildcard_parts(&text(operand)?))),
            "numeric" => ranges(operand).map(Test::Numeric).ok_or_else(wrong_operand),
            "cidr" => {
                text(operand)?.parse().map(Test::Cidr).map_err(|_| invalid("cidr takes a network such as 10.0.0.0/24"))
            }
            "anything-but" => excluded(operand).map(Test::AnythingBut),
            other => Err(invalid(format!("the operator {other} is not supported"))),
        }
    }

    fn is_unsatisfiable(&self) -> bool {
        match self {
            Test::AnythingBut(tests) => tests.iter().any(
                |test| matches!(test, Test::Text { place: Place::Prefix | Place::Suffix, text, .. } if text.is_empty()),
            ),
            Test::Numeric(ranges) => ranges.iter().any(|(low, _)| ranges.iter().any(|(_, high)| is_empty(*low, *high))),
            _ => false,
        }
    }

    fn passes(&self, members: &[&Value]) -> bool {
        let has_leaf = |test: &dyn Fn(&Value) -> bool| {
            members.iter().any(|it| any_element(it, &|leaf| !leaf.is_object() && test(leaf)))
        };
        match self {
            Test::Exists(exists) => has_leaf(&|_| true) == *exists,
            _ => has_leaf(&|leaf| self.accepts(leaf)),
        }
    }

    fn accepts(&self, leaf: &Value) -> bool {
        match self {
            Test::Exists(exists) => *exists,
            Test::Equals(literal) if literal.is_f64() || leaf.is_f64() => literal.as_f64() == leaf.as_f64(),
            Test::Equals(literal) => literal == leaf,
            Test::Text { place, text, ignores_case } => leaf.as_str().is_some_and(|found| {
                let folded = ignores_case.then(|| fold_case(found));
                let found = folded.as_deref().unwrap_or(found);
                match place {
                    Place::Whole => found == text,
                    Place::Prefix => found.starts_with(text),
                    Place::Suffix => found.ends_with(text),
                }
            }),
            Test::Wildcard(parts) => leaf.as_str().is_some_and(|found| matches_wildcard(parts, found)),
            Test::Numeric(ranges) => {
                leaf.as_f64().is_some_and(|number| ranges.iter().all(|range| range.contains(&number)))
            }
            Test::Cidr(network) => {
                leaf.as_str().is_some_and(|found| found.parse::<IpAddr>().is_ok_and(|it| network.contains(&it)))
            }
            Test::AnythingBut(tests) => !tests.iter().any(|test| test.accepts(leaf)),
        }
    }
}

fn is_empty(low: Bound<f64>, high: Bound<f64>) -> bool {
    match (low, high) {
        (Bound::Included(low), Bound::Included(high)) => low > high,
        (Bound::Included(low) | Bound::Excluded(low), Bound::Included(high) | Bound::Excluded(high)) => low >= high,
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
    }
}

fn only_member(members: &Map<String, Value>) -> Result<(&str, &Value), PatternError> {
    let only = members.iter().next().filter(|_| members.len() == 1);
    only.map(|(name, value)| (name.as_str(), value)).ok_or_else(|| invalid("a comparison must have one operator"))
}

/// The operand of `anything-but`: literals, or a text operator with one operand or a list of them.
fn excluded(operand: &Value) -> Result<Vec<Test>, PatternError> {
    let each = |value: &Value| value.as_array().cloned().unwrap_or_else(|| vec![value.clone()]);
    let Value::Object(members) = operand else { return Ok(each(operand).into_iter().map(Test::Equals).collect()) };

    let (operator, operands) = only_member(members)?;
    if !matches!(operator, "prefix" | "suffix" | "equals-ignore-case" | "wildcard") {
        return Err(invalid(format!("anything-but does not take {operator}")));
    }
    each(operands)
        .into_iter()
        .map(|one| Test::of(&Value::Object(Map::from_iter([(operator.to_owned(), one)]))))
        .collect()
}

/// From `[">", 0, "<=", 5]`.
fn ranges(operand: &Value) -> Option<Vec<(Bound<f64>, Bound<f64>)>> {
    let range = |pair: &[Value]| {
        let number = pair.get(1)?.as_f64()?;
        match pair[0].as_str()? {
            "=" => Some((Bound::Included(number), Bound::Included(number))),
            "<" => Some((Bound::Unbounded, Bound::Excluded(number))),
            "<=" => Some((Bound::Unbounded, Bound::Included(number))),
            ">" => Some((Bound::Excluded(number), Bound::Unbounded)),
            ">=" => Some((Bound::Included(number), Bound::Unbounded)),
            _ => None,
        }
    };
    operand.as_array().filter(|list| matches!(list.len(), 2 | 4))?.chunks(2).map(range).collect()
}

/// By character, so that a final sigma equals any other, and `ß` equals `SS`.
fn fold_case(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).flat_map(char::to_uppercase).collect()
}

/// A backslash escapes the next character.
fn wildcard_parts(pattern: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '*' => parts.push(std::mem::take(&mut part)),
            '\\' => part.extend(chars.next()),
            c => part.push(c),
        }
    }
    parts.push(part);
    parts
}

fn matches_wildcard(parts: &[String], text: &str) -> bool {
    let [first, middle @ .., last] = parts else { return parts.concat() == text };
    let between = text.strip_prefix(first.as_str()).and_then(|rest| rest.strip_suffix(last.as_str()));
    between
        .and_then(|rest| middle.iter().try_fold(rest, |rest, part| Some(rest.split_once(part.as_str())?.1)))
        .is_some()
}

#[test]
fn both_spellings_of_siblings_agree() {
    for text in [r#"{"a": {"b": [1], "c": [2]}}"#, r#"{"a.b": [1], "a.c": [2]}"#] {
        let matches = |event| Pattern::parse(text).unwrap().matches(&event, &|_, _| false);

        assert!(matches(serde_json::json!({"a": [{"b": 1}], "a.c": 2})), "{text}");
        assert!(!matches(serde_json::json!({"a": [{"b": 1}, {"c": 2}]})), "{text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_match_as_in_eventbridge() {
        let event =
            r#"{"s": "Photo.PNG", "n": 5, "f": 3.0e2, "z": null, "e": "", "l": ["a", 7], "o": {"k": [{"x": true}]}}"#;
        let event: Value = serde_json::from_str(event).unwrap();
        for (pattern, matches) in [
            (r#"{"s": ["x", "Photo.PNG"], "z": [null], "e": [""], "l": [7], "f": [300]}"#, true),
            (r#"{"s": ["Photo.PNG"], "n": ["5"]}"#, false),
            (r#"{"absent": [null]}"#, false),
            (r#"{"s": [{"prefix": "Pho"}], "o": {"k": {"x": [true]}}}"#, true),
            (r#"{"s": [{"suffix": ".png"}]}"#, false),
            (r#"{"s": [{"suffix": {"equals-ignore-case": ".png"}}]}"#, true),
            (r#"{"s": [{"equals-ignore-case": "photo.png"}]}"#, true),
            (r#"{"s": [{"wildcard": "P*t*.PNG"}]}"#, true),
            (r#"{"s": [{"wildcard": "Photo*o.PNG"}]}"#, false),
            (r#"{"n": [{"numeric": [">", 0, "<=", 5]}]}"#, true),
            (r#"{"n": [{"numeric": ["<", 5]}]}"#, false),
            (r#"{"n": [{"anything-but": [4, 6]}], "l": [{"anything-but": "a"}]}"#, true),
            (r#"{"s": [{"anything-but": {"prefix": ["x", "P"]}}]}"#, false),
            (r#"{"absent": [{"anything-but": "a"}]}"#, false),
            (r#"{"z": [{"exists": true}], "o": [{"exists": false}], "absent": {"x": [{"exists": false}]}}"#, true),
            (r#"{"$or": [{"n": [6]}, {"e": [""]}]}"#, true),
            (r#"{"$or": [{"n": [6]}, {"e": ["x"]}]}"#, false),
        ] {
            assert_eq!(Pattern::parse(pattern).unwrap().matches(&event, &|_, _| false), matches, "{pattern}");
        }
    }

    #[test]
    fn dots_nest_names_on_both_sides() {
        let spellings =
            [r#"{"a.b.c": [1]}"#, r#"{"a": {"b.c": [1]}}"#, r#"{"a.b": {"c": [1]}}"#, r#"{"a": {"b": {"c": [1]}}}"#];

        for pattern in spellings.map(|text| Pattern::parse(text).unwrap()) {
            for event in spellings.into_iter().chain([
                r#"{"a": [{"b.c": 1}]}"#,
                r#"{"a": [[]], "a.b.c": 1}"#,
                r#"{"a": {"x": 0}, "a.b": {"c": 1}}"#,
            ]) {
                assert!(pattern.matches(&serde_json::from_str(event).unwrap(), &|_, _| false), "{pattern:?} {event}");
                assert!(!pattern.matches(&serde_json::from_str(&event.replace('1', "2")).unwrap(), &|_, _| false));
            }
        }
    }

    #[test]
    fn lists_under_dotted_names_are_not_combined() {
        let list = vec![0; 10_000];
        let event = serde_json::json!({"a": list, "a.b": list, "a.b.c": list});
        assert!(!Pattern::parse(r#"{"a.b.c.d": [1]}"#).unwrap().matches(&event, &|_, _| false));
    }

    #[test]
    fn invalid_patterns_are_refused() {
        for pattern in [
            "",
            "[]",
            r#"{"a": 1}"#,
            r#"{"a": []}"#,
            r#"{"a": [{"cidr": "::/129"}]}"#,
            r#"{"a": [{"numeric": [">"]}]}"#,
        ] {
            assert!(Pattern::parse(pattern).is_err(), "{pattern}");
        }
    }
}
