//! Metrics of the schema registry.

use millrace_registry::Port;

use crate::metrics::{Page, Series};

const SUBJECTS: Series =
    Series::gauge("millrace_schema_registry_subjects", "Subjects in this broker's copy of the schema registry.");
const VERSIONS: Series =
    Series::gauge("millrace_schema_registry_versions", "Versions of all subjects, including soft-deleted ones.");
const REQUESTS: Series =
    Series::counter("millrace_schema_registry_requests_total", "Requests to the schema registry, by HTTP status.");

pub fn collect(page: &mut Page<'_>, port: &Port) {
    if let Some(stats) = port.registry().stats() {
        page.one(&SUBJECTS, stats.subjects);
        page.one(&VERSIONS, stats.versions);
    }

    page.many(&REQUESTS, |out| {
        for (status, count) in port.response_counts() {
            out.put(&[("status", &status.to_string())], count);
        }
    });
}
