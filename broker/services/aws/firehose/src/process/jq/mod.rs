//! `MetadataExtractionQuery`: a jq 1.6 expression that maps a record to its partition keys.
//!
//! jaq compiles and runs it. The values and functions are those of this module, because jaq's own give other results. The
//! broker only compiles a query; a worker process runs it, under limits on memory and time.

mod arithmetic;
#[cfg(test)]
mod differential;
mod formats;
mod functions;
mod json_text;
mod patterns;
mod syntax;
mod time;
mod value;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;

use jaq_core::compile::Undefined;
use jaq_core::load::parse::Def;
use jaq_core::load::{Arena, File, Loader};
use jaq_core::{Compiler, Ctx, Filter, Vars};

use self::value::{Data, Value};
use crate::json;

/// These two bound the recursion of jaq's parser.
const MAX_BRACKETS: usize = 64;
const MAX_SYMBOLS: usize = 400;
/// That of a worker's main thread. Without optimization, as in `make run`, the parser overflows the 2 MiB of other threads.
const STACK_BYTES: usize = 8 << 20;
const PRELUDE: &str = include_str!("prelude.jq");
/// The name under which the query is defined.
const MAIN: &str = "_main";

/// Partition keys by name.
pub type Keys = BTreeMap<String, String>;

pub struct Query(Filter<Data>);

impl Query {
    /// Whether a worker can compile the query. Safe on any thread.
    pub fn check(code: &str) -> Result<(), String> {
        with_stack(|| Query::compile(code).map(drop))
    }

    /// Needs a stack of [`STACK_BYTES`].
    pub fn compile(code: &str) -> Result<Query, String> {
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()).count();
        let symbols = words + code.matches(|c: char| c.is_ascii_punctuation() && c != '_').count();
        if code.matches(['(', '[', '{']).count() > MAX_BRACKETS || symbols > MAX_SYMBOLS {
            return Err(format!("the query may have {MAX_BRACKETS} brackets and {MAX_SYMBOLS} words and symbols"));
        }

        let mut definitions = syntax::definitions(PRELUDE)?;
        definitions.push(Def { name: MAIN, args: Vec::new(), body: syntax::expression(code)? });

        let arena = Arena::default();
        let modules = Loader::new(definitions).load(&arena, File { code: MAIN, path: () });
        let modules = modules.map_err(|_| syntax::invalid(code))?;

        let filter = Compiler::default().with_funs(functions::all()).compile(modules);
        filter.map(Query).map_err(|errors| match errors.iter().flat_map(|(_, errors)| errors).next() {
            Some((name, Undefined::Filter(count))) => syntax::unsupported(&format!("{name}/{count}")),
            Some((name, _)) => syntax::unsupported(name),
            None => syntax::invalid(code),
        })
    }

    /// The members of the query's first result that are strings, numbers or booleans.
    pub fn keys(&self, data: &[u8]) -> Result<Keys, String> {
        let mut objects = json::objects(data);
        let input = Value::from(&objects.next().ok_or("the record is empty")??);
        if objects.next().is_some() {
            return Err("the record has more than one JSON document; add the RecordDeAggregation processor".to_owned());
        }

        // A panic would otherwise block the delivery stream at this record.
        match catch_unwind(AssertUnwindSafe(|| self.first(input))).map_err(|_| "the query failed")? {
            Some(Ok(Value::Object(members))) => {
                Ok(members.iter().filter_map(|(name, value)| Some((name.to_string(), scalar(value)?))).collect())
            }
            Some(Err(error)) => Err(format!("the query failed: {error}")),
            _ => Err("the query did not return an object".to_owned()),
        }
    }

    fn first(&self, input: Value) -> Option<Result<Value, String>> {
        let context = Ctx::<Data>::new(&self.0.lut, Vars::new([]));
        let result = self.0.id.run((context, input)).next()?;
        Some(result.map_err(|error| error.get_err().map(|error| error.into_val().text()).unwrap_or_default()))
    }
}

fn with_stack(work: impl FnOnce() -> Result<(), String> + Send) -> Result<(), String> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("jq-check".to_owned()).stack_size(STACK_BYTES);
        let started = builder.spawn_scoped(scope, work);
        let running = started.map_err(|error| format!("failed to start a thread that checks the query: {error}"))?;
        running.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        // jq prints it as null.
        Value::Number(number) if number.is_nan() => None,
        Value::Bool(_) | Value::Number(_) | Value::String(_) => Some(value.text()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &[u8] = br#"{"env": "Prod", "at": 1565382027, "tags": ["a b", "c"], "n": "7", "s": "  a b"}"#;

    #[test]
    fn queries_that_jq_refuses_or_never_finishes_work() {
        for (query, expected) in [
            (r#"{"k": .missing // .env | ascii_downcase, env}"#, "prod"),
            ("{k: .at + 1} # comment", "1565382028"),
            (r#"{k: .n | if . == "8" then "eight" end}"#, "7"),
            (r#"{k: .s | gsub("^\\s*"; "")}"#, "a b"),
            (r#"{k: .env | gsub("(?=o)"; "-")}"#, "Pr-od"),
        ] {
            assert_eq!(Query::compile(query).unwrap().keys(RECORD).unwrap()["k"], expected, "{query}");
        }
    }

    #[test]
    fn times_may_have_a_fraction_and_an_offset() {
        for (time, filter, expected) in [
            ("2019-08-09T20:20:27.25Z", "fromdate", "1565382027.25"),
            ("2019-08-09T15:20:27-05:00", "fromdateiso8601", "1565382027"),
            ("2019-08-10T01:50:27.5+05:30", r#"fromdate | strftime("%d %H")"#, "09 20"),
            ("2019-08-09T20:20:27.25Z", r#"strptime("%FT%T%.fZ") | tojson"#, "[2019,7,9,20,20,27.25,5,220]"),
            ("2019-08-09T20:20:27-05:00", r#"strptime("%FT%T%:z") | mktime"#, "1565382027"),
            ("2019-08-10T01:50:27.5+05:30", r#"strptime("%FT%T%.f%:z") | strftime("%d %H")"#, "10 01"),
        ] {
            let query = Query::compile(&format!("{{k: (.t | {filter})}}")).unwrap();
            let record = format!(r#"{{"t": "{time}"}}"#);

            assert_eq!(query.keys(record.as_bytes()).unwrap()["k"], expected, "{filter}");
            assert!(query.keys(br#"{"t": "soon"}"#).unwrap_err().contains("does not match"), "{filter}");
        }
    }

    #[test]
    fn access_to_the_broker_and_what_would_differ_from_jq_are_refused() {
        let nested = format!("{}.{}", "(".repeat(2000), ")".repeat(2000));
        for (query, expected) in [
            ("{k: env.HOME}", "cannot use env/0"),
            ("{k: $ENV.HOME}", "cannot use $ENV"),
            (r#"{k: "\(input)"}"#, "cannot use input/0"),
            ("halt", "cannot use halt/0"),
            ("del(.a)", "cannot use del/1"),
            (". as {(.a = 1): $b} | .", "cannot use assignments"),
            ("{k: [foreach .tags[] as $t (0; 1)]}", "cannot use foreach"),
            ("import \"a\" as a; .", "not a valid"),
            ("{k: ", "not a valid"),
            (&nested, "brackets"),
            (&("-".repeat(300) + "1"), "nested"),
        ] {
            let error = Query::check(query).err().unwrap_or_default();
            assert!(error.contains(expected), "{query}: {error}");
        }
    }

    #[test]
    fn the_longest_accepted_queries_and_nested_text_fit_on_the_stack() {
        let repeated = [("-", ""), ("try ", ""), ("", "|."), ("", "+1"), ("", "[0]?"), ("[", "]"), ("", "//1")];
        for (before, after) in repeated.into_iter().chain([("\"\\(1)\\(", ")\"")]) {
            let query = |count| format!("{{k: ({}.at{})}}", before.repeat(count), after.repeat(count));
            let longest = (1..MAX_SYMBOLS).rev().map(query).find(|query| Query::check(query).is_ok()).unwrap();
            with_stack(|| Query::compile(&longest).map(|query| drop(query.keys(RECORD)))).unwrap();
        }
        let record = format!("{{\"n\": \"{}\"}}", "[".repeat(500_000));
        assert!(Query::compile("{k: .n | tonumber}").unwrap().keys(record.as_bytes()).unwrap_err().contains("number"));
    }
}
