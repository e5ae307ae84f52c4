//! PutMetricData in each of its protocols. The assertions are in `python/test_cloudwatch.py`.

use anyhow::Result;

use super::fixture::Aws;

#[test]
fn metric_data_becomes_bounded_series() -> Result<()> {
    Aws::start(1, |plan, _| Ok(plan))?.python("test_cloudwatch", "test_")
}
