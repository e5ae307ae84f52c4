//! One caller's load stays within `memory.limit` and its allowances, while another user is served. The assertions are in
//! `python/test_loads.py`.

use anyhow::Result;

use super::secured;

fn load(name: &str) -> Result<()> {
    secured::run(1, "", "test_loads", name)
}

#[test]
fn bodies_that_never_arrive() -> Result<()> {
    load("bodies_that_never_arrive")
}

#[test]
fn paused_consumers() -> Result<()> {
    load("paused_consumers")
}

#[test]
fn console_forms_with_many_fields() -> Result<()> {
    load("console_forms_with_many_fields")
}

#[test]
fn jq_beyond_its_memory() -> Result<()> {
    load("jq_beyond_its_memory")
}

#[test]
fn idle_connections_on_the_metrics_port() -> Result<()> {
    load("idle_connections_on_the_metrics_port")
}

mod full {
    use super::*;

    const SMALL_FIREHOSE: &str = "aws.firehose.memory.bytes=16777216\naws.lambda.endpoint=http://127.0.0.1:4000";

    #[test]
    fn records_that_grow() -> Result<()> {
        load("records_that_grow")
    }

    #[test]
    fn consumers_and_decoders() -> Result<()> {
        let settings = "aws.lambda.endpoint=http://127.0.0.1:4000\nschema.registry.listeners=127.0.0.1:4081\n\
                        schema.registry.auth.listener.name=SASL";
        secured::run(1, settings, "test_loads_consumers", "test_")
    }

    #[test]
    fn connections_with_a_key() -> Result<()> {
        load("connections_with_a_key")
    }

    #[test]
    fn subscribers_of_large_batches() -> Result<()> {
        load("subscribers_of_large_batches")
    }

    #[test]
    fn several_silent_endpoints() -> Result<()> {
        secured::run(1, SMALL_FIREHOSE, "test_loads", "several_silent_endpoints")
    }

    #[test]
    fn several_silent_functions() -> Result<()> {
        secured::run(1, SMALL_FIREHOSE, "test_loads", "several_silent_functions")
    }

    #[test]
    fn unfinished_http2_requests() -> Result<()> {
        load("unfinished_http2_requests")
    }

    #[test]
    fn connections_without_a_key() -> Result<()> {
        load("connections_without_a_key")
    }

    #[test]
    fn readers_of_a_large_batch() -> Result<()> {
        load("readers_of_a_large_batch")
    }

    #[test]
    fn requests_that_expand_when_parsed() -> Result<()> {
        load("requests_that_expand_when_parsed")
    }

    #[test]
    fn poison_records_across_a_kill() -> Result<()> {
        load("poison_records_across_a_kill")
    }

    #[test]
    fn jq_beyond_its_time() -> Result<()> {
        load("jq_beyond_its_time")
    }

    #[test]
    fn records_that_expand_in_jq() -> Result<()> {
        load("records_that_expand_in_jq")
    }

    #[test]
    fn records_that_expand_in_parquet() -> Result<()> {
        load("records_that_expand_in_parquet")
    }

    #[test]
    fn large_delivery_streams() -> Result<()> {
        load("large_delivery_streams")
    }

    #[test]
    fn a_silent_endpoint() -> Result<()> {
        load("a_silent_endpoint")
    }
}
