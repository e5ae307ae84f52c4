//! How the types of `millrace-admin` appear on a terminal.

use millrace_admin::brokers::{Registered, State};
use millrace_admin::operations::{Operation, Step};
use millrace_admin::placement::Moving;
use millrace_admin::quorum::{Controller, Role};

use crate::output::{Cell, Columns, Row};
use crate::timestamp::second;

/// Has a state that is shown in color.
pub trait StateCell {
    fn state(&self) -> Cell;
}

impl StateCell for Registered {
    fn state(&self) -> Cell {
        match self.state {
            State::Fenced if self.maintenance => Cell::bad("fenced, maintenance"),
            State::Fenced => Cell::bad("fenced"),
            State::Active if self.responsive == Some(false) => Cell::bad("not responding"),
            State::Active if self.maintenance => Cell::warning("maintenance"),
            State::Active if self.drained && self.replicas > 0 => Cell::warning("draining"),
            State::Active if self.drained => Cell::warning("drained"),
            State::Active => Cell::good("active"),
        }
    }
}

impl Row for Registered {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("BROKER", |broker| broker.id);
        columns.text("ADDRESS", |broker| format!("{}:{}", broker.host, broker.port));
        columns.text("RACK", |broker| broker.rack.clone());
        columns.number("LEADERS", |broker| broker.leaders);
        columns.number("REPLICAS", |broker| broker.replicas);
        columns.text("STATE", Registered::state);
    }
}

impl StateCell for Role {
    fn state(&self) -> Cell {
        match self {
            Role::Leader => Cell::good("leader"),
            Role::Voter => "voter".into(),
            Role::Observer => "observer".into(),
        }
    }
}

impl Row for Controller {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("CONTROLLER", |controller| controller.id);
        columns.text("ROLE", |controller| controller.role.state());
        columns.number("LAG", |controller| controller.lag);
        columns.text("DIRECTORY", |controller| controller.directory_id.clone());
    }
}

impl StateCell for Operation {
    fn state(&self) -> Cell {
        match &*self.state {
            "done" => Cell::good("done"),
            "failed" => Cell::bad("failed"),
            "paused" | "rolling back" => Cell::warning(&*self.state),
            other => other.into(),
        }
    }
}

impl Row for Operation {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("ID", |operation| operation.id);
        columns.text("OPERATION", Operation::what);
        columns.text("STATE", Operation::state);
        columns.number("%", |operation| i32::from(operation.percent));
        columns.text("SUBMITTED", |operation| second(operation.created_ms));
        columns.text("ENDED", |operation| operation.ended_ms.map(second));
        columns.text("BY", |operation| operation.requester.clone()).wide();
        columns.text("DETAIL", |operation| operation.reason.clone().or_else(|| operation.waits_for.clone()));
    }
}

impl Row for Step {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("BROKER", |step| step.broker);
        columns.text("STATE", |step| step.state.clone());
        columns.text("SINCE", |step| second(step.since_ms));
    }
}

impl Row for Moving {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |moving| moving.topic.clone());
        columns.number("PARTITION", |moving| moving.partition);
        columns.text("REPLICAS", |moving| moving.replicas.clone());
        columns.text("ADDING", |moving| moving.adding.clone());
        columns.text("REMOVING", |moving| moving.removing.clone());
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}
