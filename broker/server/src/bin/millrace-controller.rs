//! `millrace-controller`: a controller-only node.

use millrace_broker::run::program::{Program, main as run};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() {
    run(Program::Controller)
}
