//! Entry points for `tests/fuzz`. Each panics if an invariant does not hold.

use jiff::tz::TimeZone;
use millrace_delivery::buckets::escape;

use crate::destination::splunk::fuzz_events;
use crate::format::parquet::schema::Type;
use crate::format::parquet::{Conversion, PlannedColumns};
use crate::prefix::{Prefix, Values};
use crate::process::jq::Query;
use crate::record::Record;
use crate::time_pattern::zoned;

const RECORD_QUERY: &str =
    r#"{k: [.[] as $a | .[] | tojson, fromjson?, strptime($a)?, ("ab" | gsub($a; "")?)] | length}"#;

/// Lines: `Prefix`, `ErrorOutputPrefix`, and the values of the partition keys. What is accepted gives a valid key.
pub fn prefix(input: &str) {
    let mut lines = input.split('\n');
    let data = lines.next().unwrap_or_default();
    let errors = lines.next().unwrap_or_default();
    let Ok((prefix, error_prefix)) = Prefix::parse_pair(data, errors) else { return };
    let keys: Vec<_> = prefix.keys().map(|_| lines.next().unwrap_or("x").to_owned()).collect();
    let time = zoned(input.len() as i64 * 987_654_321_987, &TimeZone::UTC);
    for prefix in [prefix, error_prefix].iter().filter(|prefix| prefix.check(&keys).is_ok()) {
        let key = prefix.evaluate(&Values { time: &time, seed: input, error_type: "failed", keys: &keys }) + "name";
        let path = escape(&key);
        assert_eq!(object_store::path::Path::parse(&path).ok().as_ref().map(AsRef::as_ref), Some(path.as_str()));
        assert!(path.split('/').all(|name| name.len() <= 255));
    }
}

/// The input as a record, and as the protobuf of an aggregate with a correct checksum.
pub fn aggregate(input: &[u8]) {
    for data in [input.to_vec().into(), millrace_delivery::kpl::frame(input)] {
        let records = millrace_delivery::kpl::deaggregate(&data).unwrap_or_default();
        assert!(records.iter().map(|record| record.data.len() + 1).sum::<usize>() <= input.len());
    }
}

/// The first line is a Glue schema and a jq query, and each further line a record. No record can stop a delivery.
pub fn records(input: &str) {
    let (first, rest) = input.split_once('\n').unwrap_or((input, ""));
    let records: Vec<_> =
        rest.lines().map(|line| Record { data: line.to_owned().into(), ..Record::default() }).collect();

    fuzz_events(&records, first.as_bytes());

    // Only a worker's limits end any query, so the records meet a fixed one. They supply its patterns and formats.
    drop(Query::compile(first));
    let Ok(query) = Query::compile(RECORD_QUERY) else { unreachable!() };
    for record in &records {
        drop(query.keys(&record.data));
    }

    let Ok(conversion) = Conversion::new(&Default::default()) else { unreachable!() };
    let table = PlannedColumns { table: Some(first.to_owned()), registered: None };
    let registered = PlannedColumns { table: None, registered: Type::parse(first).ok() };
    for columns in [PlannedColumns::default(), table, registered] {
        let mut converted = records.clone();
        match conversion.convert(&columns, &mut converted) {
            Ok(output) => assert_eq!(converted.len() + output.failed.len(), records.len()),
            Err(failure) => assert_eq!(failure.code.to_string(), "DataFormatConversion.InvalidSchema"),
        }
    }
}
