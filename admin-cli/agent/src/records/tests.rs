use super::*;
use crate::config::Config;
use crate::fuzzing;

const LIMIT: usize = 1_048_000;

/// The records and the number of `problem`s. They must not depend on how the file was written.
fn parse(settings: &str, data: impl AsRef<[u8]>, problem: Problem) -> (Vec<String>, u64) {
    let text = format!(r#"{{"flows": [{{"filePattern": "/a", "topic": "t", {settings}}}]}}"#);
    let (flow, data) = (&Config::parse(&text, &|_| None).unwrap().flows[0], data.as_ref());
    let (records, metrics) = fuzzing::records(flow, data, usize::MAX);
    assert!(records == fuzzing::records(flow, data, 1 + data.len() / 500).0);
    let text = |record: Vec<u8>| String::from_utf8(record).unwrap().strip_suffix('\n').unwrap().to_owned();
    (records.into_iter().map(text).collect(), metrics.count(problem))
}

fn convert(option: &str, data: impl AsRef<[u8]>) -> (Vec<String>, u64) {
    parse(&format!(r#""dataProcessingOptions": [{{"optionName": {option}}}]"#), data, Problem::Conversion)
}

#[test]
fn a_bom_crlf_holes_headers_and_footers_are_not_content() {
    let settings = r#""skipHeaderLines": 1, "fileFooterPattern": "total \\d+""#;
    let data = "\u{feff}name\r\na\r\n\r\n\0\0b\rc\ntotal 3\r\nlater\n";
    assert_eq!(parse(settings, data, Problem::Conversion).0, ["a", "", "b\rc"]);
    assert_eq!(parse("", "\u{feff}a\nlast", Problem::Conversion).0, ["a", "last"]);
}

#[test]
fn a_hole_ends_the_record_before_it() {
    let csv = r#""CSVTOJSON", "customFieldNames": ["a"], "quoting": "FULL""#;
    for length in [16, 4096, 2 * LIMIT] {
        let hole = "\0".repeat(length);
        assert!(parse("", format!("a\nhal{hole}b\n"), Problem::Truncation).0 == ["a", "hal", "b"], "{length}");
        assert!(convert(csv, format!("\"open\n{hole}\"b\"\n")) == (vec![r#"{"a":"b"}"#.to_owned()], 1), "{length}");

        let (records, truncated) = parse("", format!("{}{hole}b\n", "x".repeat(2 * LIMIT)), Problem::Truncation);
        assert!(records.len() == 2 && records[1] == "b" && truncated == 1, "{length}");
    }

    let start = r#""multiLineStartPattern": "E""#;
    assert_eq!(parse(start, "E 1\n\0E 2\n at\n", Problem::Truncation).0, ["E 1", "E 2\n at"]);
    assert_eq!(parse("", "a\0b\0\0c\n", Problem::Truncation).0, ["a\0b\0\0c"]);
}

#[test]
fn a_hole_replaces_the_header() {
    for data in ["\0\0\0a\nb\n", "na\0\0\0a\nb\n", "name\n\0\0\0a\nb\n"] {
        assert_eq!(parse(r#""skipHeaderLines": 2"#, data, Problem::Conversion).0, ["a", "b"], "{data:?}");
    }
}

#[test]
fn every_dropped_nul_is_counted() {
    let long = "x".repeat(2 * LIMIT);
    for (settings, data, dropped) in [
        ("", "a\n\0b\n".to_owned(), 1),
        ("", "a\0b\n".to_owned(), 0),
        ("", format!("a{}b\n", "\0".repeat(16)), 16),
        ("", format!("{long}\0b\n"), 1),
        (r#""skipHeaderLines": 1"#, "\0\0name\na\n".to_owned(), 2),
    ] {
        assert_eq!(parse(settings, &data, Problem::Hole).1, dropped, "{settings} {}", data.len());
    }
}

#[test]
fn a_record_continues_until_the_next_start_line() {
    let data = "  orphan\nE one\r\n  at a \r\n\n  at b\nE two\n";
    let start = r#""multiLineStartPattern": "E \\w+$""#;
    assert_eq!(parse(start, data, Problem::Conversion).0, ["  orphan", "E one\n  at a \n\n  at b", "E two"]);
    for (options, joined) in
        [("", "E oneat aat b"), (r#""NO_TRIM", "ESCAPE_NEW_LINE""#, r"E one\\n  at a \\n\\n  at b")]
    {
        let option = format!(r#"{{"optionName": "SINGLELINE", "parseOptions": [{options}]}}"#);
        assert_eq!(
            parse(&format!(r#"{start}, "dataProcessingOptions": [{option}]"#), data, Problem::Conversion).0[1],
            joined
        );
    }
}

#[test]
fn a_long_line_is_truncated_and_a_long_record_is_divided() {
    for (length, truncated) in [(LIMIT, 0), (LIMIT + 1, 1), (LIMIT + 5, 1), (3 * LIMIT, 1)] {
        let (records, count) = parse("", format!("a\n{}\r\nb\n", "x".repeat(length)), Problem::Truncation);
        assert_eq!((records.len(), records[1].len(), count), (3, LIMIT - truncated as usize, truncated), "{length}");
        assert_eq!(records[2], "b");
    }
    assert_eq!(parse("", "é".repeat(LIMIT), Problem::Truncation).0[0].len(), LIMIT - 2);
    let trace = format!("E\n{}E", format!(" {}\n", "x".repeat(1000)).repeat(2500));
    let (records, truncated) = parse(r#""multiLineStartPattern": "E""#, &trace, Problem::Truncation);
    assert!(records.len() == 4 && truncated == 0 && records.join("\n") == trace);
}

#[test]
fn csv_has_quotes_and_a_bad_row_costs_only_itself() {
    let data =
        "\u{feff}1,\"x,\"\"y\"\"\",\r\n\r\n\"two\r\nlines\",,3,4\r\n\"stray,5\n6,5\" nail\n\"a\"b\n7,\"\"\n\"open";
    let expected = [
        r#"{"a":"1","b":"x,\"y\"","c":null}"#,
        r#"{"a":"two\nlines","b":"","c":"3"}"#,
        r#"{"a":"6","b":"5\" nail","c":null}"#,
        r#"{"a":"7","b":"","c":null}"#,
    ];
    let csv = r#""CSVTOJSON", "customFieldNames": ["a", "b", "c"]"#;
    assert_eq!(convert(csv, data), (expected.map(String::from).to_vec(), 3));
    let option = format!(r#""dataProcessingOptions": [{{"optionName": {csv}}}]"#);
    assert_eq!(parse(&option, "1;2;3\n  \n1,2,\n1,2,3,4\n", Problem::FieldCount).1, 2);
    for (delimiter, row) in [(r"\\t", "1\t2\t3"), ("|", "1|2|3"), (r"\\|", "1|2|3"), (r"\\s+", "1  \"2\" 3")] {
        assert_eq!(convert(&format!(r#"{csv}, "delimiter": "{delimiter}""#), row).0, [r#"{"a":"1","b":"2","c":"3"}"#]);
    }
}

#[test]
fn each_log_format_has_the_fields_of_the_kinesis_agent() {
    let access = r#"::1 - ann [02/Feb/2025:08:00:01 +0100] "GET /?q=\"a\" HTTP/1.1" 200 - "-" "curl/8""#;
    let common = r#"{"host":"::1","ident":null,"authuser":"ann","datetime":"02/Feb/2025:08:00:01 +0100","request":"GET /?q=\\\"a\\\" HTTP/1.1","response":"200","bytes":null"#;
    for (format, line, expected) in [
        ("COMMONAPACHELOG", access, format!("{common}}}").as_str()),
        ("COMBINEDAPACHELOG", access, &format!(r#"{common},"referer":null,"agent":"curl/8"}}"#)),
        (
            "APACHEERRORLOG",
            "[Sun Feb 02 08:00:01.25 2025] [core:warn] [pid 7:tid 8] [client 10.0.0.1:99] no file",
            r#"{"timestamp":"Sun Feb 02 08:00:01.25 2025","module":"core","severity":"warn","processid":"7","threadid":"8","client":"10.0.0.1:99","message":"no file"}"#,
        ),
        (
            "SYSLOG",
            "Feb  2 08:00:01 web-1 postfix/smtpd[12]: -",
            r#"{"timestamp":"Feb  2 08:00:01","hostname":"web-1","program":"postfix/smtpd","processid":"12","message":"-"}"#,
        ),
        (
            "RFC3339SYSLOG",
            "2025-02-02T08:00:01.5+01:00 web-1 kernel: a: b",
            r#"{"timestamp":"2025-02-02T08:00:01.5+01:00","hostname":"web-1","program":"kernel","processid":null,"message":"a: b"}"#,
        ),
    ] {
        let option = format!(r#""LOGTOJSON", "logFormat": "{format}""#);
        assert_eq!(convert(&option, format!("other text\n{line}\r\n")), (vec![expected.to_owned()], 1));
    }
    let custom = r#""LOGTOJSON", "logFormat": "COMMONAPACHELOG", "matchPattern": "^(\\d+) (\\S+)", "customFieldNames": ["n", "v"]"#;
    assert_eq!(convert(custom, "1 -\n2 a b\n"), (vec![r#"{"n":"1","v":null}"#.to_owned()], 1));
    let send = format!(r#""onConversionError": "SEND", "dataProcessingOptions": [{{"optionName": {custom}}}]"#);
    assert_eq!(parse(&send, "2 a b\n", Problem::Conversion), (vec!["2 a b".to_owned()], 1));
}

#[test]
fn metadata_keeps_its_order_and_invalid_utf8_is_replaced_and_counted() {
    let option = r#""ADDMETADATA", "metadata": {"z": 1.50, "a": [true, {}]}"#;
    let (records, count) =
        parse(&format!(r#""dataProcessingOptions": [{{"optionName": {option}}}]"#), b"a\xff\n", Problem::InvalidUtf8);
    assert_eq!((&*records[0], count), (r#"{"metadata":{"z":1.50,"a":[true,{}]},"data":"a�"}"#, 1));
    let pretty = "{\n  \"metadata\" : {\n    \"z\" : 1.50,\n    \"a\" : [ true, { } ]\n  },\n  \"data\" : \"a\"\n}";
    assert_eq!(convert(&format!(r#"{option}, "jsonFormat": "PRETTYPRINT""#), "a\n").0, [pretty]);
    let text = r#"{"flows": [{"filePattern": "/a", "topic": "t", "dataProcessingOptions": [{"optionName": "ADDMETADATA", "timestamp": "true"}]}]}"#;
    let stamped = fuzzing::records(&Config::parse(text, &|_| None).unwrap().flows[0], b"a\n", 2).0.remove(0);
    let form = r#"^\{"ts":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z","metadata":null,"data":"a"\}\n$"#;
    assert!(regex::bytes::Regex::new(form).unwrap().is_match(&stamped));
}
