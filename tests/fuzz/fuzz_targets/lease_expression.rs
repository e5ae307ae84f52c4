//! DynamoDB's expressions and numbers: an accepted one survives encoding.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    let texts = [
        "attribute_exists(#n) AND NOT (a <= :v OR b <> :v)",
        "SET a = :v, #n = :v REMOVE b ADD c :v",
        "a.b[0] BETWEEN :v AND :v OR size(#n) IN (:v, :v) AND contains(a, :v)",
        "SET a[1].b = if_not_exists(c, :v) + :v, d = list_append(d, :v) DELETE e :v",
        "-01.50e+3",
    ];
    seeds::write(texts.map(|text| text.as_bytes().to_vec()).to_vec());
}

fuzz_target!(init: seed_corpus(), |text: &str| millrace_dynamodb::fuzzing::expression(text));
