//! PutItem, UpdateItem, DeleteItem and TransactWriteItems.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::dynamodb::{
    CancellationReason, ConditionalOperator, DeleteItemInput, PutItemInput, ReturnValue,
    ReturnValuesOnConditionCheckFailure, TransactWriteItem, TransactWriteItemsInput, UpdateItemInput, UpdateItemOutput,
};
use millrace_leases::{
    Action, Changed, Command, Condition, EncodedItem, Outcome, Projection, Refusal, Token, Write, codec,
};
use millrace_security::Operation;
use serde::Serialize;

use crate::expression::Placeholders;
use crate::legacy::{self, Expected};
use crate::names::{authorize_action, decode};
use crate::service::{DynamoDb, refused, unexpected};
use crate::values::{self, Attributes};

/// The members that all writes have.
#[derive(Default)]
struct Request {
    table: String,
    item: Attributes,
    condition: Option<String>,
    update: Option<String>,
    names: Option<BTreeMap<String, String>>,
    values: Option<Attributes>,
    expected: Option<Expected>,
    operator: Option<ConditionalOperator>,
    on_failure: Option<ReturnValuesOnConditionCheckFailure>,
}

/// The generated inputs have these members under the same names.
macro_rules! request {
    ($input:ident.$item:ident $(, $field:ident: $value:expr)*) => {
        Request {
            table: $input.table_name,
            item: $input.$item,
            condition: $input.condition_expression.into(),
            names: $input.expression_attribute_names,
            values: $input.expression_attribute_values,
            on_failure: $input.return_values_on_condition_check_failure,
            $($field: $value,)*
            ..Request::default()
        }
    };
}

struct Authorized {
    write: Write,
    /// Whether a failed condition returns the item.
    returns_item: bool,
}

impl Request {
    /// `iam_action` is what a policy must allow. An `UpdateExpression` replaces `action`.
    fn authorize(self, call: &Call, iam_action: &str, action: Action) -> Result<Authorized, Error> {
        let table = authorize_action(call, iam_action, &self.table, Operation::Read)?;
        let has_legacy_update = matches!(&action, Action::Update(it) | Action::Amend(it) if !it.is_empty());
        if (self.expected.is_some() || has_legacy_update) && (self.condition.is_some() || self.update.is_some()) {
            return Err(Error::validation(
                "Can not use both expression and non-expression parameters in the same request",
            ));
        }

        let mut placeholders = Placeholders::new(self.names, self.values)?;
        let condition = match (self.condition, self.expected) {
            (Some(text), _) => placeholders.condition("ConditionExpression", &text)?,
            (None, Some(expected)) => legacy::condition(expected, self.operator)?,
            (None, None) => Condition::ALWAYS,
        };
        let action = self.update.map_or(Ok(action), |text| placeholders.updates(&text))?;

        let write = Write { table, item: values::item(self.item)?, condition, action };
        Ok(Authorized { write, returns_item: self.on_failure == Some(ReturnValuesOnConditionCheckFailure::AllOld) })
    }
}

pub async fn put(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: PutItemInput = decode(&mut call)?;
    let request = request!(input.item, expected: input.expected, operator: input.conditional_operator);
    write(&service, call, request, Action::Put, input.return_values).await
}

pub async fn delete(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: DeleteItemInput = decode(&mut call)?;
    let request = request!(input.key, expected: input.expected, operator: input.conditional_operator);
    write(&service, call, request, Action::Delete, input.return_values).await
}

pub async fn update(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateItemInput = decode(&mut call)?;
    let action = legacy::action(input.attribute_updates.unwrap_or_default())?;
    let request = request!(input.key, expected: input.expected, operator: input.conditional_operator);
    write(&service, call, Request { update: input.update_expression, ..request }, action, input.return_values).await
}

#[derive(Serialize)]
struct FailedItem {
    #[serde(rename = "Item", skip_serializing_if = "Option::is_none")]
    item: Option<Attributes>,
}

async fn write(
    service: &DynamoDb,
    call: Call,
    request: Request,
    action: Action,
    wanted: Option<ReturnValue>,
) -> Result<Response, Error> {
    let Authorized { write, returns_item } = request.authorize(&call, call.operation, action)?;
    let wanted = wanted.unwrap_or(ReturnValue::None);
    let updated = match (wanted, write.action.edits()) {
        (ReturnValue::None | ReturnValue::AllOld, _) | (ReturnValue::AllNew, Some(_)) => None,
        (_, Some(edits)) => Some(Projection::new(edits.into_iter().map(|(path, _)| path))),
        _ => return Err(Error::validation("ReturnValues can only be ALL_OLD or NONE")),
    };

    let Changed { old, new } = match service.try_run(&Command::Write { writes: vec![write], token: None }).await? {
        Ok(Outcome::Written(mut changes)) => changes.pop().ok_or_else(unexpected)?,
        Ok(_) => return Err(unexpected()),
        Err(refusal) => {
            let Refusal::ConditionFailed(failed) = &refusal else { return Err(refused(&refusal)) };
            let item = failed.first().and_then(|(_, item)| item.as_ref()).filter(|_| returns_item);
            return call.reply_with_error(&refused(&refusal), &FailedItem { item: returned(item)? });
        }
    };

    let item = match wanted {
        ReturnValue::None => None,
        ReturnValue::AllOld | ReturnValue::UpdatedOld => old,
        ReturnValue::AllNew | ReturnValue::UpdatedNew => new,
    };
    let attributes =
        item.as_ref().map(values::decode).transpose()?.map(|item| values::projected(item, updated.as_ref()));

    // The outputs of all three operations have this one member.
    call.reply(&UpdateItemOutput { attributes: attributes.filter(|attributes| !attributes.is_empty()) })
}

fn returned(item: Option<&EncodedItem>) -> Result<Option<Attributes>, Error> {
    item.map(|item| values::decode(item).map(values::attributes)).transpose()
}

#[derive(Serialize)]
struct Cancellation {
    #[serde(rename = "CancellationReasons")]
    reasons: Vec<CancellationReason>,
}

pub async fn transact(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: TransactWriteItemsInput = decode(&mut call)?;
    let mut writes = Vec::new();
    let mut returns_item = Vec::new();
    for item in input.transact_items {
        let authorized = transaction_part(&call, item)?;
        writes.push(authorized.write);
        returns_item.push(authorized.returns_item);
    }

    let token = input
        .client_request_token
        .map(|text| Token { text, digest: crc_fast::crc32_iso_hdlc(&codec::encode(&writes)) });
    let failed = match service.try_run(&Command::Write { writes, token }).await? {
        Ok(_) => return call.reply(&Empty {}),
        Err(Refusal::ConditionFailed(failed)) => failed,
        Err(refusal) => return Err(refused(&refusal)),
    };

    let mut reasons =
        vec![CancellationReason { code: Some("None".to_owned()), ..Default::default() }; returns_item.len()];
    for (index, item) in failed {
        *reasons.get_mut(index).ok_or_else(unexpected)? = CancellationReason {
            code: Some("ConditionalCheckFailed".to_owned()),
            message: Some("The conditional request failed".to_owned()),
            item: returned(item.as_ref().filter(|_| returns_item.get(index) == Some(&true)))?,
        };
    }

    let codes: Vec<_> = reasons.iter().filter_map(|reason| reason.code.as_deref()).collect();
    let message =
        format!("Transaction cancelled, please refer cancellation reasons for specific reasons [{}]", codes.join(", "));
    call.reply_with_error(&Error::new("TransactionCanceledException", message), &Cancellation { reasons })
}

/// As in AWS, a policy must allow the action of each part.
fn transaction_part(call: &Call, item: TransactWriteItem) -> Result<Authorized, Error> {
    match (item.condition_check, item.put, item.delete, item.update) {
        (Some(check), None, None, None) => request!(check.key).authorize(call, "ConditionCheckItem", Action::Check),
        (None, Some(put), None, None) => request!(put.item).authorize(call, "PutItem", Action::Put),
        (None, None, Some(delete), None) => request!(delete.key).authorize(call, "DeleteItem", Action::Delete),
        (None, None, None, Some(update)) => {
            let request = request!(update.key, update: Some(update.update_expression));
            request.authorize(call, "UpdateItem", Action::Update(BTreeMap::new()))
        }
        _ => Err(Error::validation("TransactItems can only contain one of Check, Put, Update or Delete")),
    }
}
