//! `millrace group list`.

use clap::Args;
use millrace_client::retry_while_loading;
use millrace_wire::kp::messages::ListGroupsRequest;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Row};

/// List groups.
#[derive(Debug, Args)]
pub struct List {}

/// A listed group. Fields that the cluster does not report are empty.
#[derive(Debug, Serialize)]
pub struct Listed {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    protocol: String,
    state: String,
    /// The coordinator's broker ID.
    coordinator: i32,
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("GROUP", |group| group.name.clone());
        columns.text("TYPE", |group| group.kind.clone());
        columns.text("PROTOCOL", |group| group.protocol.clone());
        columns.text("STATE", |group| group.state.clone());
        columns.number("COORDINATOR", |group| group.coordinator).wide();
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[example("millrace group list")];

    /// Asks every broker, since each lists only the groups it coordinates.
    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let client = cx.cluster().await?;
        let mut groups = Vec::new();
        for broker in client.brokers().await? {
            let list = || async {
                let response = client.broker(&broker).send(&ListGroupsRequest::default()).await?;
                millrace_client::check("groups", response.error_code, None)?;
                Ok(response)
            };
            let response = retry_while_loading(list).await?;
            groups.extend(response.groups.iter().map(|group| Listed {
                name: group.group_id.to_string(),
                kind: group.group_type.to_string(),
                protocol: group.protocol_type.to_string(),
                state: group.group_state.to_string(),
                coordinator: broker.id,
            }));
        }
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }
}
