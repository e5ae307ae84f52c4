//! `MetadataExtractionQuery`: a jq expression that maps a record to its partition keys.
//!
//! The broker compiles it, and a worker process runs it. Only expressions are accepted that yield at most one value,
//! whose size is a bounded multiple of the record's, so that a mistake shows at creation and not in every record.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use jaq_core::data::JustLut;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Term};
use jaq_core::load::{Arena, File, Loader};
use jaq_core::ops::Math;
use jaq_core::path::Part;
use jaq_core::{Compiler, Ctx, Filter, Vars};
use jaq_json::{Num, Val};

use crate::json;

/// These two bound the recursion of jaq's parser.
const MAX_BRACKETS: usize = 64;
const MAX_SYMBOLS: usize = 400;
/// Bounds the recursion of its compiler and interpreter.
const MAX_DEPTH: usize = 40;
/// How many times larger than the record a value can become.
const MAX_GROWTH: usize = 128;

/// Their arguments must be literals.
const FUNCTIONS: &str = "ascii_downcase ascii_upcase ceil contains empty endswith first floor fromdate fromdateiso8601 \
    gmtime gsub has join keys last length ltrimstr mktime not now null round rtrimstr split startswith strftime \
    strptime sub test todate todateiso8601 tonumber tostring true false type values @base64 @base64d @text @uri";

/// jaq's own `tonumber` parses any JSON, without a limit on nesting.
const PRELUDE: &str = r#"def tonumber: if type == "number" then . elif test("^[-+0-9.eE]{1,64}$") then fromjson
    else error("cannot parse as a number") end;"#;

/// Partition keys by name.
pub type Keys = BTreeMap<String, String>;

pub struct Query(Filter<JustLut<Val>>);

impl Query {
    pub fn compile(code: &str) -> Result<Query, String> {
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()).count();
        let symbols = words + code.matches(|c: char| c.is_ascii_punctuation() && c != '_').count();
        if code.matches(['(', '[', '{']).count() > MAX_BRACKETS || symbols > MAX_SYMBOLS {
            return Err(format!("the query may have {MAX_BRACKETS} brackets and {MAX_SYMBOLS} words and symbols"));
        }

        let invalid = || format!("{code:?} is not a valid jq expression; an example is {{id: .customer.id}}");
        growth(&jaq_core::load::parse(code, |parser| parser.term()).ok_or_else(invalid)?, 0)?;
        let program = format!("{PRELUDE} {code}");
        let arena = Arena::default();
        let loader = Loader::new(jaq_core::defs().chain(jaq_std::defs()).chain(jaq_json::defs()));
        let modules = loader.load(&arena, File { code: program.as_str(), path: () }).map_err(|_| invalid())?;
        let functions = jaq_core::funs().chain(jaq_std::funs()).chain(jaq_json::funs());
        Ok(Query(Compiler::default().with_funs(functions).compile(modules).map_err(|_| invalid())?))
    }

    /// The members of the query's result that are strings, numbers or booleans.
    pub fn keys(&self, data: &[u8]) -> Result<Keys, String> {
        let mut objects = json::objects(data);
        let input = objects.next().ok_or("the record is empty")??;
        if objects.next().is_some() {
            return Err("the record has more than one JSON document; add the RecordDeAggregation processor".to_owned());
        }

        let run = || {
            let context = Ctx::<JustLut<Val>>::new(&self.0.lut, Vars::new([]));
            let result = self.0.id.run((context, input)).next()?;
            Some(result.map_err(|error| error.get_err().map(|error| error.to_string()).unwrap_or_default()))
        };

        // A panic would otherwise block the delivery stream at this record.
        match catch_unwind(AssertUnwindSafe(run)).map_err(|_| "the query failed")? {
            Some(Ok(Val::Obj(members))) => {
                Ok(members.iter().filter_map(|(name, value)| Some((json::text(name), scalar(value)?))).collect())
            }
            Some(Err(error)) => Err(format!("the query failed: {error}")),
            _ => Err("the query did not return an object".to_owned()),
        }
    }
}

fn scalar(value: &Val) -> Option<String> {
    match value {
        Val::Null | Val::Arr(_) | Val::Obj(_) => None,
        // As in jq, 2.0 is "2".
        Val::Num(Num::Float(number)) => Some(number.to_string()),
        other => Some(json::text(other)),
    }
}

/// An upper bound for the size of the term's result, as a multiple of the size of its input.
fn growth(term: &Term<&str>, depth: usize) -> Result<usize, String> {
    let depth = depth + 1 + width(term);
    if depth > MAX_DEPTH {
        return Err(format!("the query is nested more than {MAX_DEPTH} levels deep, or has that many keys"));
    }

    let growth = |term: &Term<&str>| growth(term, depth);
    let refuse = |what: &str| Err(format!("the query cannot use {what}; use a Lambda processor for that"));
    let sum = |terms: &mut dyn Iterator<Item = &Term<&str>>| terms.map(growth).sum::<Result<usize, String>>();
    let is_number = |term: &Term<&str>| matches!(term, Term::Num(_));

    let factor = match term {
        _ if literal_length(term).is_some() => 1,
        Term::Id => 1,
        Term::Neg(inner) => growth(inner)?,
        Term::Str(None, parts) => {
            2 * sum(&mut parts.iter().filter_map(|part| if let StrPart::Term(t) = part { Some(t) } else { None }))?
        }
        Term::Arr(elements) => elements.as_deref().map_or(Ok(1), |list| list_growth(list, depth))?,
        Term::Obj(members) => {
            let keys =
                members.iter().map(|(key, _)| key).filter(|key| !matches!(key, Term::Call(_, args) if args.is_empty()));
            let computed = keys.filter(|key| literal_length(key).is_none());
            members.iter().filter(|(_, value)| value.is_none()).count()
                + sum(&mut computed.chain(members.iter().filter_map(|(_, value)| value.as_ref())))?
        }
        Term::Path(base, path) => {
            for (part, _) in &path.0 {
                match part {
                    Part::Index(index) => growth(index)?,
                    Part::Range(None, None) => return refuse(".[]"),
                    Part::Range(from, to) => sum(&mut from.iter().chain(to))?,
                };
            }
            growth(base)?
        }
        Term::BinOp(left, BinaryOp::Pipe(None), right) => growth(left)? * growth(right)?,
        Term::BinOp(left, BinaryOp::Math(Math::Add), right) => growth(left)? + growth(right)?,
        Term::BinOp(_, BinaryOp::Math(Math::Mul), _) => return refuse("multiplication"),
        Term::BinOp(left, BinaryOp::Math(_), right) if !is_number(left) && !is_number(right) => {
            return refuse("-, / or % without a number on one side");
        }
        Term::BinOp(
            left,
            BinaryOp::Math(_) | BinaryOp::Cmp(_) | BinaryOp::Alt | BinaryOp::And | BinaryOp::Or,
            right,
        ) => growth(left)?.max(growth(right)?),
        Term::TryCatch(body, handler) => {
            growth(body)? * handler.as_deref().map_or(Ok(1), |it| growth(it).map(|n| 2 * n))?
        }
        Term::IfThenElse(branches, otherwise) => {
            let mut terms = branches.iter().flat_map(|(condition, then)| [condition, then]).chain(otherwise.as_deref());
            terms.try_fold(1, |largest, term| growth(term).map(|factor| factor.max(largest)))?
        }
        Term::Call(name, _) if !FUNCTIONS.split_whitespace().any(|function| function == *name) => return refuse(name),
        Term::Call(name, arguments) => {
            match (*name, arguments.iter().map(literal_length).collect::<Option<Vec<_>>>()) {
                (_, None) => return refuse(&format!("{name} with an argument that is not a literal")),
                ("gsub" | "join", Some(lengths)) => 1 + lengths.iter().take(2).next_back().unwrap_or(&0),
                ("tostring" | "@text" | "@base64" | "split", _) => 2,
                ("@uri", _) => 3,
                _ => 1,
            }
        }
        _ => return refuse("variables, definitions, assignments, loops, formats or several results"),
    };
    if factor > MAX_GROWTH {
        return Err(format!("the query could build a value more than {MAX_GROWTH} times the size of a record"));
    }
    Ok(factor.max(1))
}

/// The interpreter also recurses once for each of these parts.
fn width(term: &Term<&str>) -> usize {
    match term {
        Term::Path(_, path) => path.0.len(),
        Term::Obj(members) => members.len(),
        Term::Str(_, parts) => parts.len(),
        Term::IfThenElse(branches, _) => branches.len(),
        _ => 0,
    }
}

fn list_growth(elements: &Term<&str>, depth: usize) -> Result<usize, String> {
    match elements {
        Term::BinOp(left, BinaryOp::Comma, right) => Ok(list_growth(left, depth + 1)? + list_growth(right, depth + 1)?),
        element => growth(element, depth),
    }
}

fn literal_length(term: &Term<&str>) -> Option<usize> {
    let length = |part: &StrPart<&str, _>| match part {
        StrPart::Str(text) => Some(text.len()),
        StrPart::Char(c) => Some(c.len_utf8()),
        StrPart::Term(_) => None,
    };
    match term {
        Term::Num(digits) => Some(digits.len()),
        Term::Str(None, parts) => parts.iter().map(length).sum(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &[u8] = br#"{"id": 12345678901234567890, "env": "Prod", "at": 1565382027, "ms": 1565382027000,
        "tags": ["a b", "c"], "n": "7", "iso": "2019-08-09T20:20:27Z"}"#;

    #[test]
    fn common_queries_work() {
        for (query, expected) in [
            ("{k: .id}", "12345678901234567890"),
            (r#"{k: .at | strftime("%Y/%m/%d")}"#, "2019/08/09"),
            (r#"{k: (.ms / 1000 | strftime("%H"))}"#, "20"),
            ("{k: (.ms / 1000)}", "1565382027"),
            (r#"{k: .iso | strptime("%Y-%m-%dT%H:%M:%SZ") | strftime("%d")}"#, "09"),
            (r#"{"k": (.missing // .env | ascii_downcase), env}"#, "prod"),
            (r#"{k: .tags[0] | gsub(" "; "_")}"#, "a_b"),
            (r#"{k: "\(.iso[:4])-\(.n | tonumber + 1)"}"#, "2019-8"),
            (r#"{k: (if .env == "Prod" then [.n, .env] | join("-") else "other" end)} # comment"#, "7-Prod"),
        ] {
            assert_eq!(Query::compile(query).unwrap().keys(RECORD).unwrap()["k"], expected, "{query}");
        }
    }

    #[test]
    fn queries_without_a_bound_or_with_access_to_the_broker_are_refused() {
        let doubling = format!("{{k: (.env{})}}", " | . + .".repeat(10));
        let (nested, negated) = (format!("{}.{}", "(".repeat(2000), ")".repeat(2000)), "-".repeat(5000) + "1");
        for query in [
            "{k: env.HOME}",
            "{k: $ENV.HOME}",
            "{(env.HOME): 1}",
            r#"{k: "\(env)"}"#,
            "{k: .[env.HOME]}",
            "def f: f; f",
            "{k: [range(1e9)]}",
            "{k: (.env * 1e9)}",
            "{k: [.tags[] + .tags[]]}",
            r#"{k: gsub(""; .)}"#,
            "halt",
            "import \"a\" as a; .",
            "{k: ",
            &doubling,
            &nested,
            &negated,
        ] {
            assert!(Query::compile(query).is_err(), "{query}");
        }
    }

    #[test]
    fn the_longest_accepted_queries_and_nested_text_fit_on_the_stack() {
        for (before, after) in [("-", ""), ("try ", ""), ("", "|."), ("", "+1"), ("", "[0]?"), ("[", "]"), ("", "//1")]
        {
            let query = |count| format!("{{k: ({}.at{})}}", before.repeat(count), after.repeat(count));
            let accepted: Vec<_> = (1..MAX_SYMBOLS).filter_map(|count| Query::compile(&query(count)).ok()).collect();
            drop(accepted.last().unwrap().keys(RECORD));
        }
        let record = format!("{{\"n\": \"{}\"}}", "[".repeat(500_000));
        assert!(Query::compile("{k: .n | tonumber}").unwrap().keys(record.as_bytes()).unwrap_err().contains("number"));
    }
}
