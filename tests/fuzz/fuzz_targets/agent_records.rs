//! The files that the agent reads: the records do not depend on how the file grew, and converted ones are JSON.
#![no_main]

mod seeds;

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use millrace_agent::{Config, fuzzing};

static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let options = [
        r#""CSVTOJSON", "customFieldNames": ["a", "b"]}], "skipHeaderLines": 1"#,
        r#""CSVTOJSON", "customFieldNames": ["a", "b"], "delimiter": "\\s+|\\b;"}]"#,
        r#""LOGTOJSON", "logFormat": "COMBINEDAPACHELOG"}], "fileFooterPattern": "end""#,
        r#""LOGTOJSON", "logFormat": "SYSLOG", "jsonFormat": "PRETTYPRINT"}]"#,
        r#""SINGLELINE"}, {"optionName": "ADDMETADATA"}], "multiLineStartPattern": "\\S""#,
    ];
    let flows = options.iter().enumerate().map(|(number, option)| {
        format!(r#"{{"filePattern": "/{number}", "topic": "t", "dataProcessingOptions": [{{"optionName": {option}}}"#)
    });
    Config::parse(&format!(r#"{{"flows": [{}]}}"#, Vec::from_iter(flows).join(",")), &|_| None).expect("it is valid")
});

const LINES: &str = "\u{feff}a,b\r\n\"x\n\"\"y\",2\n more\nFeb  2 08:00:01 h p[1]: m\n\
                     h - - [02/Feb/2025:08:00:01 +0100] \"GET /\" 200 - \"-\" \"a\"\nend\n";

fuzz_target!(init: seeds::write([LINES.into()]), |data: &[u8]| {
    for flow in &CONFIG.flows {
        let (records, _) = fuzzing::records(flow, data, usize::MAX);
        assert_eq!(records, fuzzing::records(flow, data, 1 + data.len() / 16).0);
        for record in records {
            assert!(serde_json::from_slice::<serde_json::Value>(&record).is_ok_and(|value| value.is_object()));
        }
    }
});
