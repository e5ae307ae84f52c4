//! The filters of event source mappings: a pattern on the first line, and an event after it.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    let pattern = r#"{"a":{"b":[{"numeric":[">",1,"<=",5]},{"wildcard":"x*\\*"}]},"$or":[{"c":[{"anything-but":{"prefix":"p"}}]}]}"#;
    seeds::write(vec![format!("{pattern}\n{}", r#"{"a":[{"b":[2,"xy*"]}],"c":"é"}"#).into_bytes()]);
}

fuzz_target!(init: seed_corpus(), |text: &str| {
    let (pattern, event) = text.split_once('\n').unwrap_or((text, "{}"));
    if let (Ok(pattern), Ok(event)) = (millrace_lambda::filter::Pattern::parse(pattern), serde_json::from_str(event)) {
        pattern.matches(&event, &|_, _| false);
    }
});
