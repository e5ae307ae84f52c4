//! Node roles and controller quorum addresses (`KafkaConfig.scala`, `QuorumConfig.java`).

use millrace_metadata::VoterAddress;

use crate::listeners::{Listener, host_port};
use crate::reader::Reader;

/// `process.roles`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    pub broker: bool,
    pub controller: bool,
}

/// Controller addresses. If both lists are empty, this node is the only controller.
pub(super) struct Quorum {
    pub voters: Vec<VoterAddress>,
    pub bootstrap: Vec<(String, u16)>,
}

pub(super) fn roles(read: &Reader<'_>) -> Roles {
    let roles = read.list("process.roles");
    let has = |role: &str| roles.iter().any(|r| r == role);
    Roles { broker: has("broker"), controller: has("controller") }
}

pub(super) fn quorum(read: &Reader<'_>, node_id: i32, roles: Roles) -> Result<Quorum, String> {
    let voters = voters(&read.list("controller.quorum.voters"))?;
    let bootstrap = bootstrap(&read.list("controller.quorum.bootstrap.servers"))?;
    let is_voter = voters.iter().any(|v| v.node_id == node_id);
    if roles.controller && !voters.is_empty() && !is_voter {
        return Err(format!(
            "controller.quorum.voters={} does not name this node (node.id={node_id}), which has the controller role",
            read.text("controller.quorum.voters")
        ));
    }

    if !roles.controller && is_voter {
        return Err(format!(
            "controller.quorum.voters names this node (node.id={node_id}), which has no controller role; add controller to process.roles, or give this node another node.id"
        ));
    }

    if !roles.controller && voters.is_empty() && bootstrap.is_empty() {
        return Err(
            "process.roles=broker needs controllers; set controller.quorum.bootstrap.servers or controller.quorum.voters"
                .to_owned(),
        );
    }
    Ok(Quorum { voters, bootstrap })
}

fn voters(items: &[String]) -> Result<Vec<VoterAddress>, String> {
    let mut voters: Vec<VoterAddress> = Vec::with_capacity(items.len());
    for item in items {
        let parsed = item.split_once('@').and_then(|(id, address)| {
            let (host, port) = host_port(address)?;
            Some(VoterAddress { node_id: id.trim().parse().ok().filter(|id| *id >= 0)?, host, port })
        });
        let Some(voter) = parsed else {
            return Err(format!("controller.quorum.voters={item}: write it as id@host:port"));
        };
        if voters.iter().any(|v| v.node_id == voter.node_id) {
            return Err(format!("controller.quorum.voters names node {} twice", voter.node_id));
        }
        voters.push(voter);
    }

    Ok(voters)
}

fn bootstrap(items: &[String]) -> Result<Vec<(String, u16)>, String> {
    let parse = |item: &String| {
        host_port(item).ok_or_else(|| format!("controller.quorum.bootstrap.servers: {item} is not host:port"))
    };
    items.iter().map(parse).collect()
}

/// Checks the listeners against the roles; an error names the setting.
pub(super) fn check_listeners(
    names: &[String],
    controllers: &[Listener],
    clients: &[Listener],
    roles: Roles,
) -> Result<(), (&'static str, String)> {
    if roles.controller {
        if let Some(name) = names.iter().find(|name| !controllers.iter().any(|l| &l.name == *name)) {
            return Err(("controller.listener.names", format!("there is no listener {name} in listeners")));
        }
    } else if let Some(listener) = controllers.first() {
        let reason =
            format!("{} is a controller listener, but this node is not a controller; remove it", listener.name);
        return Err(("listeners", reason));
    }

    if roles.broker && clients.is_empty() {
        return Err(("listeners", "a broker needs at least one listener that is not a controller listener".to_owned()));
    }

    if !roles.broker
        && let Some(listener) = clients.first()
    {
        let reason = format!(
            "process.roles=controller serves no clients; remove listener {}, or name it in controller.listener.names",
            listener.name
        );
        return Err(("listeners", reason));
    }

    Ok(())
}

/// A controller in a multi-node quorum needs a listener.
pub(super) fn check_reachable(quorum: &Quorum, roles: Roles, controllers: &[Listener]) -> Result<(), String> {
    let several = quorum.voters.len() > 1 || quorum.bootstrap.len() > 1;
    if roles.controller && several && controllers.is_empty() {
        return Err(
            "controller.listener.names is empty, so other controllers cannot reach this one; add a listener such as CONTROLLER://:9093 to listeners, and its name to controller.listener.names"
                .to_owned(),
        );
    }
    Ok(())
}
