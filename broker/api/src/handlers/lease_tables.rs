//! LeaseTables (Millrace extension): runs a command of an AWS front end on the lease tables.

use bytes::Bytes;
use millrace_leases::codec;
use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{LeaseTablesRequest, LeaseTablesResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: LeaseTablesRequest) -> Response<LeaseTablesResponse> {
    Response::Send(match execute(&cx, &request).await {
        Ok(outcome) => LeaseTablesResponse { outcome, ..Default::default() },
        Err(error) => refuse(&request, 0, error),
    })
}

async fn execute(cx: &Cx, request: &LeaseTablesRequest) -> Result<Bytes, ErrorCode> {
    // `ClusterAction` alone is not enough, because a user who takes backups has it too.
    if !cx.is_front_end() {
        return Err(ErrorCode::PolicyViolation);
    }

    let command = codec::decode(&request.command).map_err(|_| ErrorCode::InvalidRequest)?;
    let outcome = cx.broker.coordinators.leases.execute(&command)?.await?;
    Ok(codec::encode(&outcome).into())
}

pub fn refuse(_: &LeaseTablesRequest, _: i16, error: ErrorCode) -> LeaseTablesResponse {
    LeaseTablesResponse { error_code: error.code(), ..Default::default() }
}
