//! JAAS files and `sasl.jaas.config`: no panic.
#![no_main]

mod seeds;

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use millrace_security::sasl::Mechanism;
use millrace_security::sasl::jaas::{Entry, JaasFile, module};

fn seed_corpus() {
    let entry = format!("{} required /* a */ user_ann=\"${{home}}\\101\" // b\n x='y';", module(Mechanism::Plain));
    seeds::write(vec![format!("KafkaServer {{ {entry} }};").into_bytes(), entry.into_bytes()]);
}

fuzz_target!(init: seed_corpus(), |text: &str| {
    drop(Entry::read(text));
    let properties = BTreeMap::from([("home".to_owned(), "${home}".to_owned())]);
    drop(JaasFile::read(text, &properties).map(|file| file.server_entry("a", Mechanism::Plain)));
});
