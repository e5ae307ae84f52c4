//! Settings of the web console.

use super::{def, shared};
use crate::config::def::Kind::{Bool, List, String};
use crate::config::def::{Check, ConfigDef};

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    def("console.allowed.hosts", List, "", Check::Distinct(true),
        "Host names under which browsers may reach the web console, besides IP addresses, localhost and the advertised hosts."),
    shared("console.enable", Bool, "true", Check::Any,
        "Serves the web console on http.listeners."),
    def("console.listener.name", String, "", Check::Any,
        "The broker listener that authenticates the web console's users. Defaults to the first one with SASL, or else to the first one.").null(),
    shared("console.path", String, "/console", Check::Any,
        "URL path of the web console. Behind a proxy, set it to the path that the proxy forwards."),
    shared("console.read.only", Bool, "false", Check::Any,
        "Refuses every change through the web console, whatever the user's ACLs allow."),
];
