//! Clients' regular expressions: no panic, and the automaton for topics agrees with the one for all names.
#![no_main]

// The crate links RocksDB.
#[allow(dead_code)]
#[path = "../../../broker/protocol/regex/src/lib.rs"]
mod pattern;
mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    let patterns =
        [r"orders\.[\w.-]{1,30}", r"(?i)\Qa.b\E|[^[:upper:]\p{Greek}]+?", r"(?P<n>\x{6b}|\153)*(?ms-i:^.$)\b\PL{2,}\z"];
    seeds::write(patterns.map(|pattern| pattern.as_bytes().to_vec()));
}

fuzz_target!(init: seed_corpus(), |text: &str| {
    let (Ok(of_topics), Ok(whole)) = (pattern::of_topics(text, None), pattern::whole(text)) else { return };

    let own_letters: String = text.chars().filter(char::is_ascii_alphanumeric).take(20).collect();
    for name in ["", "k", "S", "a.b", "orders.eu-1", &own_letters] {
        assert_eq!(of_topics.is_match(name), whole.is_match(name), "{name:?}");
    }
});
