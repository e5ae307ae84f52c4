//! The work of the active controller: deciding commands, detecting and fencing dead brokers, and periodic tasks.

pub mod audit_log;
pub mod broker_liveness;
pub mod decision_loop;
pub mod heartbeat;
pub mod observers;
pub mod periodic_tasks;
