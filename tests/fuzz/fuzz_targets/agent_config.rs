//! `agent.json` and the agent's checkpoint file: no panic, and a decoded checkpoint file survives encoding.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;
use millrace_agent::{Config, fuzzing};

const CONFIG: &str = r#"{"kinesis.endpoint": "localhost:1", /* a */ "flows": [{"filePattern": "/*/{a,b}.log*",
"kinesisStream": "s", "multiLineStartPattern": "\\d\\Q[\\E\\p{Alpha}", "maxBufferAgeMillis": "5",
"dataProcessingOptions": [{"optionName": "CSVTOJSON", "customFieldNames": ["a"], "delimiter": "\\t"},
{"optionName": "ADDMETADATA", "metadata": {"a": [1, null]}}]},]}"#;
const CHECKPOINTS: &str = r#"[{"destination":"topic:t","pattern":"/a","files":{"1":{"path":"/a","identity":{"device":1,
"inode":2,"created_ns":3},"cursor":{"offset":4,"head":5,"tail":6,"header_lines":0,"state":"record"},"finished":null}}}]"#;

fuzz_target!(init: seeds::write([CONFIG.into(), CHECKPOINTS.into()]), |text: &str| {
    drop(Config::parse(text, &|_| Some("x".to_owned())));
    drop(fuzzing::checkpoints(text.as_bytes()));
    // The fuzzer would not find a valid checksum.
    let checksum = crc32c::crc32c(format!("1{text}").as_bytes());
    if let Some(encoded) = fuzzing::checkpoints(format!("millrace-agent-checkpoints 1 {checksum:08x}\n{text}").as_bytes()) {
        assert_eq!(fuzzing::checkpoints(&encoded), Some(encoded));
    }
});
