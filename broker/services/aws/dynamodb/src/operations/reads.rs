//! GetItem, Scan and Query.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, check_name};
use millrace_aws_model::dynamodb::{GetItemInput, GetItemOutput, QueryInput, ScanInput, ScanOutput, Select};
use millrace_leases::limits::PAGE_BYTES;
use millrace_leases::{Command, Comparator, Condition, Consistency, Outcome, Page, Segment, Selection, Value};
use millrace_security::{Operation, ResourceKind};

use crate::expression::Placeholders;
use crate::names::{arn, authorize, decode, table_name};
use crate::service::{DynamoDb, unexpected};
use crate::values::{self, Attributes};

/// A page, its decoded items, and the response.
const PAGE_MEMORY_BYTES: usize = 4 * PAGE_BYTES;
const MAX_INDEX_NAME_LENGTH: usize = 255;

/// What Scan and Query have in common.
struct Listing {
    table: String,
    selection: Selection,
    after: Option<Attributes>,
    limit: Option<usize>,
    is_consistent: Option<bool>,
    filter: Option<String>,
    select: Option<Select>,
    placeholders: Placeholders,
}

fn consistency(is_consistent: Option<bool>) -> Consistency {
    if is_consistent == Some(true) { Consistency::Strong } else { Consistency::Eventual }
}

async fn read(service: &DynamoDb, command: &Command) -> Result<Page, Error> {
    if let Outcome::Page(page) = service.run(command).await? { Ok(page) } else { Err(unexpected()) }
}

pub async fn get(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: GetItemInput = decode(&mut call)?;
    let command = Command::Read {
        table: authorize(&call, &input.table_name, Operation::Describe)?,
        selection: Selection::Key(values::item(input.key)?),
        after: None,
        limit: usize::MAX,
        consistency: consistency(input.consistent_read),
    };

    let item = read(&service, &command).await?.items.first().map(values::decode).transpose()?;
    call.reply(&GetItemOutput { item: item.map(values::attributes) })
}

pub async fn scan(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: ScanInput = decode(&mut call)?;
    let table = authorize(&call, &input.table_name, Operation::Describe)?;
    let segment = match (input.segment, input.total_segments) {
        (None, None) => Segment { index: 0, total: 1 },
        (Some(index), Some(total)) if index < total => Segment { index, total },
        _ => return Err(Error::validation("Segment and TotalSegments go together, and Segment must be the lower.")),
    };

    let listing = Listing {
        table,
        selection: Selection::Scan(segment),
        after: input.exclusive_start_key,
        limit: input.limit,
        is_consistent: input.consistent_read,
        filter: input.filter_expression,
        select: input.select,
        placeholders: Placeholders::new(input.expression_attribute_names, input.expression_attribute_values)?,
    };
    list(&service, call, listing).await
}

pub async fn query(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: QueryInput = decode(&mut call)?;
    let table = table_name(&input.table_name)?.to_owned();
    let resource = match &input.index_name {
        Some(index) => format!("{table}/index/{}", check_name(index, MAX_INDEX_NAME_LENGTH)?),
        None => table.clone(),
    };
    call.authorize(&arn(&call, &resource), (Operation::Describe, ResourceKind::Group, &table))?;
    if input.index_name.is_some() && input.select == Some(Select::AllAttributes) {
        return Err(Error::validation("The index has only the keys, so Select cannot be ALL_ATTRIBUTES."));
    }

    let mut placeholders = Placeholders::new(input.expression_attribute_names, input.expression_attribute_values)?;
    let key = placeholders.condition("KeyConditionExpression", &input.key_condition_expression.unwrap_or_default())?;
    let Condition::Compare(attribute, Comparator::Equal, Value::Text(value)) = key else {
        return Err(Error::validation("Lease tables support only the KeyConditionExpression `name = :string`."));
    };

    let is_reversed = input.scan_index_forward == Some(false);
    let listing = Listing {
        table,
        selection: Selection::Query { index: input.index_name, attribute, value, is_reversed },
        after: input.exclusive_start_key,
        limit: input.limit,
        is_consistent: input.consistent_read,
        filter: input.filter_expression,
        select: input.select,
        placeholders,
    };
    list(&service, call, listing).await
}

async fn list(service: &DynamoDb, mut call: Call, listing: Listing) -> Result<Response, Error> {
    let Listing { table, selection, after, limit, is_consistent, filter, select, mut placeholders } = listing;
    if select == Some(Select::SpecificAttributes) {
        return Err(Error::validation("Lease tables do not support SPECIFIC_ATTRIBUTES; read whole items."));
    }
    let filter = filter.map_or(Ok(Condition::ALWAYS), |text| placeholders.condition("FilterExpression", &text))?;
    let after = after.map(values::item).transpose()?;

    call.reserve(PAGE_MEMORY_BYTES).await?;
    let limit = limit.unwrap_or(usize::MAX);
    let page =
        read(service, &Command::Read { table, selection, after, limit, consistency: consistency(is_consistent) })
            .await?;

    let mut items = Vec::new();
    for encoded in &page.items {
        let item = values::decode(encoded)?;
        if filter.holds(&item) {
            items.push(values::attributes(item));
        }
    }

    // Query's output has the same members.
    call.reply(&ScanOutput {
        count: Some(items.len()),
        scanned_count: Some(page.items.len()),
        items: Some(items).filter(|_| select != Some(Select::Count)),
        last_evaluated_key: page.last_key.map(values::attributes),
    })
}
