//! Checks the client table in `docs/kafka-compatibility.md` against the expected results of the `secured` suite.
//! With `MILLRACE_UPDATE_README` set, the test rewrites the table instead.

use std::collections::BTreeMap;

use millrace_tests::harness::repo_root;

const BEGIN: &str = "<!-- clients -->\n";
const END: &str = "<!-- /clients -->\n";
const CLIENTS: [&str; 7] = ["java", "confluent-kafka", "kcat", "franz-go", "kafka-python", "aiokafka", "kafkajs"];
/// Each row's label and the suite cases behind it: without TLS, then with TLS.
const METHODS: [(&str, &[&str]); 7] = [
    ("TLS", &["ssl"]),
    ("TLS, client certificate", &["ssl_certificate"]),
    ("PLAIN", &["sasl_plaintext.plain", "sasl_ssl.plain"]),
    ("SCRAM-SHA-256", &["sasl_plaintext.scram_sha_256", "sasl_ssl.scram_sha_256"]),
    ("SCRAM-SHA-512", &["sasl_plaintext.scram_sha_512", "sasl_ssl.scram_sha_512"]),
    ("OAUTHBEARER", &["sasl_plaintext.oauthbearer", "sasl_ssl.oauthbearer"]),
    ("AWS_MSK_IAM", &["sasl_plaintext.aws_msk_iam", "sasl_ssl.aws_msk_iam"]),
];

fn table() -> String {
    let list = std::fs::read_to_string(repo_root().join("tests/suites/expected/secured.tsv")).unwrap();
    let results: BTreeMap<&str, &str> = list
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .map(|(name, rest)| (name, rest.split('\t').next().unwrap()))
        .collect();
    let cell = |client: &str, cases: &[&str]| {
        let passed = cases.iter().filter(|case| results[format!("{client}.{case}").as_str()] == "pass");
        let passed: Vec<_> = passed.collect();
        match passed.as_slice() {
            [] => "no".to_owned(),
            all if all.len() == cases.len() => "yes".to_owned(),
            [only, ..] => format!("`{}` only", only.split('.').next().unwrap().to_uppercase()),
        }
    };
    let line = |first: &str, cells: Vec<String>| format!("| {first} | {} |\n", cells.join(" | "));
    let head = line("", CLIENTS.map(str::to_owned).to_vec()) + &"|---".repeat(CLIENTS.len() + 1) + "|\n";
    METHODS
        .iter()
        .fold(head, |out, (name, cases)| out + &line(name, CLIENTS.map(|client| cell(client, cases)).to_vec()))
}

#[test]
fn the_manual_lists_the_mechanisms_of_each_client() {
    let path = repo_root().join("docs/kafka-compatibility.md");
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = text.split_once(BEGIN).expect("the table's start marker");
    let (old, after) = rest.split_once(END).expect("the table's end marker");
    let new = table();
    if std::env::var_os("MILLRACE_UPDATE_README").is_some() {
        std::fs::write(&path, [before, BEGIN, &new, END, after].concat()).unwrap();
    } else {
        assert_eq!(old, new, "run `make fix` to regenerate the table");
    }
}
