//! A restored cluster has the schemas of its records.

use anyhow::Result;
use millrace_tests::harness::free_port;
use millrace_tests::raw::registry::RegistryPort;
use serde_json::json;

use super::{Bucket, EVICTED, TIERED, append, destroy};

#[test]
fn ids_keep_their_schemas_and_are_not_given_again() -> Result<()> {
    let bucket = Bucket::new()?;
    let port = free_port()?;
    let plan = bucket.plan(1).set("schema.registry.listeners", &format!("127.0.0.1:{port}"));
    let mut old = bucket.start(&plan)?;
    old.create_topic("orders", 1, 1, &[TIERED, EVICTED])?;
    let id = RegistryPort::open(port)?.register("orders-value", &json!("int"))?;
    append(&mut old, "orders")?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    let (_new, report) = bucket.restore(&plan, &[])?;
    let mut registry = RegistryPort::open(port)?;
    assert_eq!(registry.schema(id)?, r#""int""#);
    // The lost cluster may have issued further ids after its last snapshot.
    assert!(registry.register("orders-value", &json!("long"))? > id + 10_000);
    assert_eq!(report["topics"], json!(["orders"]));
    Ok(())
}
