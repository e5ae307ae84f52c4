//! Moves records from a mapping's source to its function. `README.md` describes the steps.

mod context;
mod discard;
mod gather;
mod group;
mod idle;
mod lane;
mod reader;
mod window;
mod worker;
