//! `millrace-controller`: a controller-only node.

use millrace_broker::run::program::{Program, main as run};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() {
    millrace_admin::program_version::set(millrace_version::program_version!());
    run(Program::Controller)
}
