"""Tests of tests/rust_api on a workspace of two crates: one compatible rewrite, and one with planted faults."""

import os
import runpy
import subprocess
import tempfile
from pathlib import Path

OLD_BASE = "pub struct Code;"
OLD_APP = """
pub mod log {
    pub struct Offset(pub u64);
    pub struct Plain { pub size: u8 }
    pub fn seek<'a, T: Clone>(to: &'a Offset, hint: T) -> Result<Plain, u8> { loop {} }
    pub fn flush(force: bool) {}
    impl From<base::Code> for Offset { fn from(_: base::Code) -> Self { loop {} } }
}
pub use log::flush;
mod config { pub struct Limits { pub bytes: u8 } }
pub fn limits() -> config::Limits { loop {} }
pub struct Broker { pub id: u32, pub store: Box<str>, pub port: u16 }
impl Broker {
    pub const LIMIT: u8 = 1;
    pub fn open() {}
    pub fn epoch(&self) -> u8 { 0 }
    pub fn reset(&mut self) {}
    pub async fn stop(&self) -> u8 { 0 }
}
pub struct Handle { pub name: String, raw: usize }
pub enum State { Idle, Busy(u8), Fenced { epoch: u8 } }
pub trait Store { type Key; fn get(&self) {} }
pub struct Shape {}
pub type Id = i32;
pub const MAX: i64 = 1;
pub fn skip(to: base::Code) {}
#[doc(hidden)] pub fn hidden() {}
#[macro_export] macro_rules! trace { () => {} }
"""
NEW_BASE = """
pub struct Code;
mod private {
    pub struct Position(pub u64);
    pub struct Renamed { pub size: u8 }
    pub type Outcome<T, E = u8> = Result<T, E>;
    pub fn seek<'b, H>(at: &'b Position, _: H) -> Outcome<Renamed> where H: Clone { loop {} }
    pub fn flush(sync: bool) {}
    impl From<crate::Code> for Position { fn from(_: crate::Code) -> Self { loop {} } }
    #[macro_export] macro_rules! trace { () => {} }
}
pub use private::*;
pub struct Core { pub id: std::sync::Arc<u32>, pub store: std::sync::Arc<str>, pub port: u16 }
impl Core { pub fn epoch(&self) -> u8 { 0 } }
"""
NEW_APP = """
#[doc(hidden)] pub mod log { pub use crate::{compat::*, log as again}; }
mod compat {
    pub use {base::*, base::Position as Offset, crate::log::*};
    pub type Plain = base::Renamed;
}
pub use base::{flush, trace};
mod quota { pub struct Limits { pub bytes: u8 } }
pub fn limits() -> quota::Limits { loop {} }
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
pub struct Broker { core: base::Core }
impl std::ops::Deref for Broker { type Target = base::Core; fn deref(&self) -> &base::Core { &self.core } }
impl Broker {
    pub const LIMIT: u8 = 1;
    pub fn open() {}
    pub fn reset(&mut self) {}
    pub fn stop(&self) -> BoxFuture<'_, u8> { loop {} }
}
pub struct Handle { pub name: String, pub extra: u8, raw: usize }
pub enum State { Idle, Busy(u8), Fenced { epoch: u8 }, Added(u8) }
pub trait Store { type Key; fn get(&self) {} fn put(&self) {} }
pub struct Shape {}
pub type Id = i32;
pub const MAX: i64 = 2;
pub fn skip(to: impl Into<base::Position>) {}
#[doc(hidden)] pub fn hidden() {}
"""
# Text of the new crates, its replacement, and the items that this breaks.
FAULTS = [
    ("sync: bool", "sync: u8", "app::flush"),
    ("H: Clone", "H: Clone + Send", "app::log::seek"),
    ("pub size", "size", "app::log::Plain::size"),
    ("impl From", "// impl From", "impl core::convert::From<base::Code> for base::private::Position", "app::skip"),
    ("bytes: u8", "bytes: i8", "app::config::Limits::bytes"),
    ("port: u16", "port: u32", "app::Broker::port"),
    ("pub const LIMIT", "const LIMIT", "app::Broker::LIMIT"),
    ("pub fn open() {}", "", "app::Broker::open"),
    ("pub fn reset(&mut self) {}", "", "app::Broker::reset"),
    ("impl Core {", "impl Core { pub fn open() {} pub fn reset(&mut self) {}"),
    ("<'_, u8>", "<'_, u16>", "app::Broker::stop"),
    ("name: String", "name: std::sync::Arc<String>", "app::Handle::name"),
    ("raw: usize", "raw: *const u8", *(f"impl core::marker::{name} for app::Handle" for name in ("Send", "Sync"))),
    ("Busy(u8),", "", "app::State::Busy"),
    ("epoch: u8", "epoch: u16", "app::State::Fenced::epoch"),
    ("type Key;", "", "app::Store::Key"),
    ("(&self) {}", "(&self);", "app::Store::get", "app::Store::put"),
    ("struct Shape", "enum Shape", "app::Shape"),
    ("Id = i32", "Id = u32", "app::Id"),
    ("MAX: i64", "MAX: u64", "app::MAX"),
    ("pub fn hidden", "fn hidden", "app::hidden"),
    ("flush, trace", "flush", "app::trace"),
]


def document(folder, base, app):
    folder.mkdir()
    (folder / "base.rs").write_text(base)
    (folder / "app.rs").write_text(app)
    rustdoc = ["rustdoc", *runpy.run_path("tests/rust_api/__main__.py")["RUSTDOCFLAGS"].split(), "--out-dir=."]
    env = os.environ | {"RUSTC_BOOTSTRAP": "1"}
    for command in [
        ["rustc", "--crate-type=lib", "--emit=metadata", "base.rs"],
        [*rustdoc, "base.rs"],
        [*rustdoc, "--extern=base=libbase.rmeta", "app.rs"],
    ]:
        done = subprocess.run([*command, "--edition=2024"], cwd=folder, env=env, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
    return folder


def check(*arguments):
    """The exit status, and the items that the output names."""
    done = subprocess.run(["python3", "tests/rust_api", *arguments], capture_output=True, text=True)
    assert "Traceback" not in done.stderr, done.stderr
    return done.returncode, [line.split(": ")[0] for line in done.stdout.splitlines()[:-1]]


def test_the_rust_api_check_reports_exactly_the_planted_faults():
    faulty = [NEW_BASE, NEW_APP]
    for text, replacement, *_ in FAULTS:
        faulty = [source.replace(text, replacement) for source in faulty]

    with tempfile.TemporaryDirectory() as path:
        old = document(Path(path, "old"), OLD_BASE, OLD_APP)
        found = check("--verbose", old, document(Path(path, "new"), NEW_BASE, NEW_APP))
        assert found == (0, ["app::Handle::extra", "app::State::Added"]), found

        found = check(old, document(Path(path, "faulty"), *faulty))
        assert found == (1, sorted(name for fault in FAULTS for name in fault[2:])), found
        assert check(Path(path, "absent"), old) == (2, [])
