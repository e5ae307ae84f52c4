use super::*;

fn parse(text: &str) -> Result<Config, String> {
    Config::parse(text, &|name| {
        name.ends_with("_KEY").then(|| "secret".into()).or(name.ends_with("_ID").then(|| "id".into()))
    })
}

fn error(flow: &str) -> String {
    parse(&format!(r#"{{"flows": [{{"filePattern": "/a", {flow}}}]}}"#)).err().unwrap()
}

#[test]
fn a_file_as_people_write_it_is_read() {
    let text = r#"{ // The endpoint has no scheme.
        "cloudwatch.emitMetrics": true, "kinesis.endpoint": "kinesis.eu-west-1.amazonaws.com", "firehose.endpoint": "",
        "flows": [ /* one */ {"filePattern": "/var/log/é*", "kinesisStream": "s", "maxBufferAgeMillis": "1000",
            "initialPosition": "start_of_file", "publishQueueCapacity": 10,},],}"#;
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("agent.d")).unwrap();
    std::fs::write(dir.path().join("agent.d/b.json"), r#"{"flows": [{"filePattern": "/b", "topic": "t"}]}"#).unwrap();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for bytes in [text.into(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect(), windows.into_bytes()] {
        std::fs::write(dir.path().join("agent.json"), bytes).unwrap();
        let config = Config::read(&dir.path().join("agent.json"), &|_| Some("x".to_owned())).unwrap();
        assert_eq!(config.ignored, ["flows[0].publishQueueCapacity", "cloudwatch.emitMetrics"]);
        let [flow, drop_in] = &config.flows[..] else { panic!() };
        let Destination::Stream(_, endpoint) = &flow.destination else { panic!() };
        assert_eq!(endpoint.url.as_str(), "https://kinesis.eu-west-1.amazonaws.com/");
        assert_eq!(endpoint.credentials.region, "eu-west-1");
        assert_eq!((flow.id().1.as_str(), flow.from_start, flow.max_batch_age.as_secs()), ("/var/log/é*", true, 1));
        assert_eq!(drop_in.id(), ("topic:t".to_owned(), "/b".to_owned()));
    }
}

#[test]
fn there_is_no_default_endpoint_and_no_default_key() {
    assert!(error(r#""kinesisStream": "s""#).starts_with("flows[0].kinesisStream needs kinesis.endpoint"));
    assert!(error(r#""deliveryStream": "s""#).starts_with("flows[0].deliveryStream needs firehose.endpoint"));
    let text = r#"{"kinesis.endpoint": "localhost:1", "flows": [{"filePattern": "/a", "kinesisStream": "s"}]}"#;
    assert!(Config::parse(text, &|_| None).err().unwrap().contains("needs credentials"));
    assert!(parse(&text.replace("localhost:1", "ftp://localhost")).err().unwrap().contains("not ftp://localhost"));
}

#[test]
fn an_error_names_the_key_and_what_is_allowed() {
    let option = |option: &str| format!(r#""topic": "t", "dataProcessingOptions": [{{"optionName": {option}}}]"#);
    for (flow, expected) in [
        (r#""topic": "t", "kinesisStream": "s""#.to_owned(), "set exactly one"),
        (r#""topic": "t", "maxBufferSizeRecords": 0"#.to_owned(), "is 0; use a whole number from 1 to 10000"),
        (r#""topic": "t", "multiLineStartPattern": "(""#.to_owned(), "multiLineStartPattern is not a valid pattern"),
        (r#""topic": "t"}, {"filePattern": "/a", "topic": "t""#.to_owned(), "flows[1].filePattern and its"),
        (option(r#""ADDEC2METADATA""#), "flows[0].dataProcessingOptions[0].optionName is ADDEC2METADATA; use one of"),
        (option(r#""CSVTOJSON", "customFieldNames": ["a", "a"]"#), "has a twice"),
        (option(r#""CSVTOJSON", "customFieldNames": ["a"], "delimiter": "||""#), "delimiter matches the empty"),
        (option(r#""LOGTOJSON", "logFormat": "SYSLOG", "customFieldNames": ["a"]"#), "has 1 names for 5 fields"),
        ("\n\"topic\" \"t\"".to_owned(), "line 2"),
    ] {
        assert!(error(&flow).contains(expected), "{}", error(&flow));
    }
    assert!(parse(&"[".repeat(100_000)).is_err());
}
