//! A table's definition: how it is read, changed and described.

use millrace_aws::tags::Tags;
use millrace_aws::{Call, Error, Timestamp, Volumes};
use millrace_aws_model::dynamodb::{
    AttributeDefinition, BillingMode, BillingModeSummary, GlobalSecondaryIndexDescription, IndexStatus,
    KeySchemaElement, KeyType, Projection, ProjectionType, ProvisionedThroughput, ProvisionedThroughputDescription,
    ScalarAttributeType, SseDescription, SseSpecification, SseStatus, SseType, TableDescription, TableStatus,
    TableWarmThroughputDescription,
};
use millrace_leases::{Command, Definition, Description, Index, Outcome, Refusal};
use serde::{Deserialize, Serialize};

use crate::names::arn;
use crate::service::{DynamoDb, refused, unexpected};

/// How often a change is tried when others change the same table.
const MAX_CONFLICTS: usize = 20;

/// [`Definition::details`], as JSON. It is a stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Details {
    pub created_ms: i64,
    /// `None` for PAY_PER_REQUEST. Capacities are only described.
    pub capacity: Option<ProvisionedThroughput>,
    pub index_capacity: Option<ProvisionedThroughput>,
    /// Whether the index has the table's key as its sort key.
    pub is_index_sorted: bool,
    pub is_protected: bool,
    pub recovery_days: Option<i64>,
    pub tags: Tags,
    /// From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<SseSpecification>,
}

pub struct Table {
    pub name: String,
    pub description: Description,
    pub details: Details,
}

impl Table {
    pub async fn find(service: &DynamoDb, name: &str) -> Result<Table, Error> {
        Table::of(name, service.run(&Command::DescribeTable { name: name.to_owned() }).await?)
    }

    pub fn of(name: &str, outcome: Outcome) -> Result<Table, Error> {
        let Outcome::Table(description) = outcome else { return Err(unexpected()) };
        let details = serde_json::from_str(&description.definition.details);
        let details =
            details.map_err(|error| Error::internal(format!("The stored form of {name} is invalid: {error}")))?;
        Ok(Table { name: name.to_owned(), description, details })
    }

    pub fn definition(&self) -> Definition {
        Definition {
            details: serde_json::to_string(&self.details).unwrap_or_default(),
            ..self.description.definition.clone()
        }
    }

    pub fn index(&mut self) -> &mut Option<Index> {
        &mut self.description.definition.index
    }

    /// Runs the command that `decide` makes of the current table, again after a concurrent change.
    pub async fn replace(
        service: &DynamoDb,
        name: &str,
        decide: impl Fn(Table) -> Result<Command, Error>,
    ) -> Result<Table, Error> {
        for _ in 0..MAX_CONFLICTS {
            match service.try_run(&decide(Table::find(service, name).await?)?).await? {
                Ok(outcome) => return Table::of(name, outcome),
                Err(Refusal::StaleDefinition) => {}
                Err(refusal) => return Err(refused(&refusal)),
            }
        }
        Err(refused(&Refusal::StaleDefinition))
    }

    pub async fn alter(
        service: &DynamoDb,
        name: &str,
        edit: impl Fn(&mut Table) -> Result<(), Error>,
    ) -> Result<Table, Error> {
        let decide = |mut table: Table| {
            edit(&mut table)?;
            table.description.definition.version += 1;
            Ok(Command::AlterTable { definition: table.definition(), name: table.name })
        };
        Table::replace(service, name, decide).await
    }

    pub fn describe(&self, call: &Call, volumes: Volumes, status: TableStatus) -> TableDescription {
        let Description { definition, items, bytes, .. } = &self.description;
        let created = Timestamp(self.details.created_ms);
        let sort_key = definition.sort_key.as_ref();
        let indexed = definition.index.as_ref().map(|index| &index.attribute).filter(|name| Some(*name) != sort_key);
        let attributes = [&definition.key].into_iter().chain(sort_key).chain(indexed);
        let string = |name: &String| AttributeDefinition {
            attribute_name: name.clone(),
            attribute_type: ScalarAttributeType::S,
        };
        let on_demand = BillingModeSummary {
            billing_mode: Some(BillingMode::PayPerRequest),
            last_update_to_pay_per_request_date_time: Some(created),
        };

        TableDescription {
            table_name: Some(self.name.clone()),
            table_arn: Some(arn(call, &self.name)),
            table_id: Some(uuid::Uuid::from_u64_pair(created.0.cast_unsigned(), definition.id).to_string()),
            table_status: Some(status),
            creation_date_time: Some(created),
            attribute_definitions: Some(attributes.map(string).collect()),
            key_schema: Some(
                [key(&definition.key, KeyType::Hash)]
                    .into_iter()
                    .chain(sort_key.map(|name| key(name, KeyType::Range)))
                    .collect(),
            ),
            sse_description: volumes.shown(self.details.encryption.as_ref()).map(encryption),
            billing_mode_summary: self.details.capacity.is_none().then_some(on_demand),
            provisioned_throughput: Some(capacity(self.details.capacity.as_ref())),
            warm_throughput: Some(TableWarmThroughputDescription { status: Some(status), ..Default::default() }),
            item_count: Some(*items),
            table_size_bytes: Some(*bytes),
            deletion_protection_enabled: Some(self.details.is_protected),
            global_secondary_indexes: definition.index.as_ref().map(|index| vec![self.describe_index(call, index)]),
        }
    }

    fn describe_index(&self, call: &Call, index: &Index) -> GlobalSecondaryIndexDescription {
        let sort_key = self.details.is_index_sorted.then(|| key(&self.description.definition.key, KeyType::Range));
        GlobalSecondaryIndexDescription {
            index_name: Some(index.name.clone()),
            index_arn: Some(arn(call, &format!("{}/index/{}", self.name, index.name))),
            index_status: Some(IndexStatus::Active),
            key_schema: Some([key(&index.attribute, KeyType::Hash)].into_iter().chain(sort_key).collect()),
            projection: Some(Projection { projection_type: Some(ProjectionType::KeysOnly), non_key_attributes: None }),
            provisioned_throughput: Some(capacity(self.details.index_capacity.as_ref())),
            item_count: Some(self.description.indexed_items),
            ..Default::default()
        }
    }
}

fn key(name: &str, key_type: KeyType) -> KeySchemaElement {
    KeySchemaElement { attribute_name: name.to_owned(), key_type }
}

fn capacity(given: Option<&ProvisionedThroughput>) -> ProvisionedThroughputDescription {
    ProvisionedThroughputDescription {
        number_of_decreases_today: Some(0),
        read_capacity_units: Some(given.map_or(0, |given| given.read_capacity_units)),
        write_capacity_units: Some(given.map_or(0, |given| given.write_capacity_units)),
        ..Default::default()
    }
}

fn encryption(given: &SseSpecification) -> SseDescription {
    SseDescription {
        status: Some(SseStatus::Enabled),
        sse_type: Some(SseType::Kms),
        kms_master_key_arn: given.kms_master_key_id.clone(),
        ..Default::default()
    }
}
