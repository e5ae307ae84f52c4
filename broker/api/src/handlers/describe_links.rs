//! DescribeLinks (Millrace extension): the links, and the copied partitions that this broker leads.

use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{DescribeLinksRequest, DescribeLinksResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DescribeLinksRequest) -> Response<DescribeLinksResponse> {
    Response::Send(match cx.broker.links() {
        Ok(links) => links.describe(request.name.as_deref()),
        Err(error) => refuse(&request, 0, error.code),
    })
}

pub fn refuse(_: &DescribeLinksRequest, _: i16, error: ErrorCode) -> DescribeLinksResponse {
    DescribeLinksResponse { error_code: error.code(), ..Default::default() }
}
