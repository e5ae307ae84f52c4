//! The CLI on a large cluster. The benchmark row `cli` measures its speed.

use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::Conn;
use serde_json::Value;

use crate::command::records::shell;

mod full {
    use super::*;

    #[test]
    fn topic_list_shows_ten_thousand_topics() -> anyhow::Result<()> {
        const TOPICS: usize = 10_000;
        let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
        Conn::open(broker.port())?.create_numbered_topics(TOPICS, 1)?;
        let listed = shell(broker.spec.dir.path(), &broker.addr(), "millrace topic list -o json");
        assert_eq!(serde_json::from_str::<Vec<Value>>(&listed)?.len(), TOPICS);
        broker.stop().map(drop)
    }
}
