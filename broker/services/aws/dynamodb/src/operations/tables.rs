//! Creates, changes, lists and deletes tables.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, Timestamp, paging, tags};
use millrace_aws_model::dynamodb::{
    AttributeDefinition, BillingMode, CreateGlobalSecondaryIndexAction, CreateTableInput, CreateTableOutput,
    DeleteTableInput, DeleteTableOutput, DescribeTableInput, DescribeTableOutput, GlobalSecondaryIndex,
    GlobalSecondaryIndexUpdate, KeySchemaElement, KeyType, ListTablesInput, ListTablesOutput, ProjectionType,
    ProvisionedThroughput, ScalarAttributeType, SseSpecification, StreamSpecification, TableStatus, UpdateTableInput,
    UpdateTableOutput,
};
use millrace_leases::{Command, Definition, Description, Index, Outcome};
use millrace_security::{Operation, ResourceKind};

use super::definition::{Details, Table};
use crate::names::{authorize, authorize_action, decode, invalid};
use crate::service::{DynamoDb, unexpected};

const PAGE: usize = 100;

fn unsupported(what: &str) -> Error {
    Error::validation(format!("Lease tables do not support {what}."))
}

pub async fn create(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: CreateTableInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Read)?;
    check_options(&service, input.stream_specification.as_ref(), input.sse_specification.as_ref())?;

    let attributes = input.attribute_definitions.unwrap_or_default();
    let (key, sort_key) = match input.key_schema.as_deref().unwrap_or_default() {
        [key] => (string_key(key, KeyType::Hash, &attributes)?, None),
        [key, sort] if key.attribute_name != sort.attribute_name => {
            (string_key(key, KeyType::Hash, &attributes)?, Some(string_key(sort, KeyType::Range, &attributes)?))
        }
        _ => return Err(unsupported("a KeySchema other than one HASH key, and another attribute as RANGE key")),
    };
    let mut details = Details {
        created_ms: Timestamp::now().0,
        capacity: capacity(input.billing_mode.unwrap_or(BillingMode::Provisioned), input.provisioned_throughput)?,
        is_protected: input.deletion_protection_enabled.unwrap_or(false),
        encryption: input.sse_specification.filter(|sse| sse.enabled == Some(true)),
        ..Details::default()
    };
    if let Some(given) = input.tags.filter(|given| !given.is_empty()) {
        authorize_action(&call, "TagResource", &name, Operation::Read)?;
        tags::add(&mut details.tags, given.into_iter().map(|tag| (tag.key, tag.value))).map_err(invalid)?;
    }

    let creator = service.require_level("Creators").is_ok().then(|| call.holder().caller.to_string());
    let definition =
        Definition { id: uuid::Uuid::new_v4().as_u64_pair().1, key, sort_key, creator, ..Definition::default() };
    let mut table = Table { name, description: Description { definition, ..Description::default() }, details };
    for index in input.global_secondary_indexes.unwrap_or_default() {
        let GlobalSecondaryIndex { index_name, key_schema, projection, provisioned_throughput } = index;
        let action = CreateGlobalSecondaryIndexAction { index_name, key_schema, projection, provisioned_throughput };
        add_index(&mut table, &action, &attributes)?;
    }

    service.run(&Command::CreateTable { name: table.name.clone(), definition: table.definition() }).await?;
    let description = table.describe(&call, service.volumes, TableStatus::Active);
    call.reply(&CreateTableOutput { table_description: Some(description) })
}

fn check_options(
    service: &DynamoDb,
    stream: Option<&StreamSpecification>,
    sse: Option<&SseSpecification>,
) -> Result<(), Error> {
    if stream.is_some_and(|stream| stream.stream_enabled) {
        return Err(unsupported("DynamoDB Streams; remove StreamSpecification"));
    }
    if sse.is_some_and(|sse| sse.enabled == Some(true)) {
        service.volumes.accept("SSESpecification").map_err(invalid)?;
        service.require_level("KMS keys of lease tables")?;
    }
    Ok(())
}

fn string_key(key: &KeySchemaElement, kind: KeyType, attributes: &[AttributeDefinition]) -> Result<String, Error> {
    let name = &key.attribute_name;
    match attributes.iter().find(|attribute| attribute.attribute_name == *name).map(|it| it.attribute_type) {
        _ if key.key_type != kind => Err(Error::validation(format!("Invalid KeySchema: {name} must be a {kind} key."))),
        Some(ScalarAttributeType::S) => Ok(name.clone()),
        Some(other) => Err(unsupported(&format!("a key of type {other}; use S"))),
        None => Err(Error::validation(format!("The key {name} is not defined in AttributeDefinitions."))),
    }
}

fn capacity(mode: BillingMode, given: Option<ProvisionedThroughput>) -> Result<Option<ProvisionedThroughput>, Error> {
    if given.is_some() == (mode == BillingMode::Provisioned) {
        return Ok(given);
    }
    Err(Error::validation("BillingMode PROVISIONED needs ProvisionedThroughput, and PAY_PER_REQUEST takes none."))
}

fn add_index(
    table: &mut Table,
    index: &CreateGlobalSecondaryIndexAction,
    attributes: &[AttributeDefinition],
) -> Result<(), Error> {
    match table.index() {
        Some(existing) if existing.name == index.index_name => {
            return Err(Error::validation("Attempting to create an index which already exists"));
        }
        Some(_) => return Err(unsupported("more than one index")),
        None => {}
    }
    if index.projection.projection_type != Some(ProjectionType::KeysOnly) {
        return Err(unsupported("a ProjectionType other than KEYS_ONLY"));
    }

    let table_key = &table.description.definition.key;
    let partition_key = match &index.key_schema[..] {
        [first] if first.attribute_name != *table_key => first,
        [first, second] if first.attribute_name != *table_key && second.attribute_name == *table_key => first,
        _ => return Err(unsupported("an index other than one by another attribute, and then by the table's key")),
    };

    let attribute = string_key(partition_key, KeyType::Hash, attributes)?;
    *table.index() = Some(Index { name: index.index_name.clone(), attribute });
    table.details.is_index_sorted = index.key_schema.len() > 1;
    table.details.index_capacity = index.provisioned_throughput.clone();
    Ok(())
}

pub async fn update(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateTableInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Read)?;
    check_options(&service, input.stream_specification.as_ref(), input.sse_specification.as_ref())?;

    let edit = |table: &mut Table| {
        let details = &mut table.details;
        details.is_protected = input.deletion_protection_enabled.unwrap_or(details.is_protected);
        if let Some(sse) = &input.sse_specification {
            details.encryption = Some(sse.clone()).filter(|sse| sse.enabled == Some(true));
        }
        if input.billing_mode.is_some() || input.provisioned_throughput.is_some() {
            let current =
                if details.capacity.is_some() { BillingMode::Provisioned } else { BillingMode::PayPerRequest };
            details.capacity = capacity(input.billing_mode.unwrap_or(current), input.provisioned_throughput.clone())?;
            details.index_capacity.take_if(|_| input.provisioned_throughput.is_none());
        }

        let attributes = input.attribute_definitions.as_deref().unwrap_or_default();
        input.global_secondary_index_updates.iter().flatten().try_for_each(|it| update_index(table, it, attributes))
    };

    let description = Table::alter(&service, &name, edit).await?.describe(&call, service.volumes, TableStatus::Active);
    call.reply(&UpdateTableOutput { table_description: Some(description) })
}

fn update_index(
    table: &mut Table,
    update: &GlobalSecondaryIndexUpdate,
    attributes: &[AttributeDefinition],
) -> Result<(), Error> {
    let existing = table.index().as_ref().map(|index| index.name.clone());
    let require = |name: &String| {
        let missing = || Error::not_found(format!("Requested resource not found: Index: {name}"));
        existing.as_ref().filter(|existing| *existing == name).map(drop).ok_or_else(missing)
    };

    if let Some(changed) = &update.update {
        require(&changed.index_name)?;
        table.details.index_capacity = changed.provisioned_throughput.clone();
    }
    if let Some(deleted) = &update.delete {
        require(&deleted.index_name)?;
        *table.index() = None;
    }
    update.create.as_ref().map_or(Ok(()), |created| add_index(table, created, attributes))
}

pub async fn describe(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: DescribeTableInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Describe)?;

    let description = Table::find(&service, &name).await?.describe(&call, service.volumes, TableStatus::Active);
    call.reply(&DescribeTableOutput { table: Some(description) })
}

pub async fn delete(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: DeleteTableInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Delete)?;

    let decide = |table: Table| {
        if table.details.is_protected {
            let why = "Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first.";
            return Err(Error::validation(why));
        }
        let Definition { id, version, .. } = table.description.definition;
        Ok(Command::DeleteTable { name: table.name, id, version })
    };

    let description =
        Table::replace(&service, &name, decide).await?.describe(&call, service.volumes, TableStatus::Deleting);
    call.reply(&DeleteTableOutput { table_description: Some(description) })
}

pub async fn list(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: ListTablesInput = decode(&mut call)?;
    let is_visible = call.authorize_listing_of(ResourceKind::Group)?;
    let Outcome::Tables(names) = service.run(&Command::ListTables).await? else { return Err(unexpected()) };

    let after = input.exclusive_start_table_name.unwrap_or_default();
    let following = names.into_iter().filter(move |name| *name > after && is_visible(name));
    let (names, has_more) = paging::page(following, input.limit.unwrap_or(PAGE));
    let last = names.last().filter(|_| has_more).cloned();
    call.reply(&ListTablesOutput { table_names: Some(names), last_evaluated_table_name: last })
}
