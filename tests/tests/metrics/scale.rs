//! A scrape of 1,000 topics with 10 partitions each. The benchmark row `scrape` measures its cost.

use millrace_tests::harness::metrics;
use millrace_tests::raw::Conn;

use super::{produce, set, start, value};

mod full {
    use super::*;

    #[test]
    fn a_scrape_of_ten_thousand_partitions_omits_no_series() {
        const TOPICS: usize = 1_000;
        let (broker, http) = start(&[]);
        let mut conn = Conn::open(broker.port()).unwrap();
        for topic in conn.create_numbered_topics(TOPICS, 10).unwrap() {
            produce(&mut conn, &topic, 0, 1, 0);
        }
        let levels = [
            ("DEFAULT", "millrace_partitions"),
            ("PER_BROKER", "millrace_journal_bytes_total"),
            ("PER_TOPIC_PER_BROKER", "millrace_topic_produced_records_total"),
            ("PER_TOPIC_PER_PARTITION", "millrace_partition_bytes"),
        ];
        for (level, metric) in levels {
            set(&broker, http, &format!("metrics.level={level}"), |page| page.contains(&format!("# HELP {metric} ")));
            assert_eq!(value(&metrics(http).unwrap(), "millrace_scrape_left_out_series"), Some(0.0), "{level}");
        }
        broker.stop().unwrap();
    }
}
