//! `millrace`: the administration CLI for Millrace and Apache Kafka clusters.

use std::process::ExitCode;

fn main() -> ExitCode {
    millrace_admin::program_version::set(millrace_version::program_version!());
    millrace_cli::main()
}
