//! The operation, in each protocol.

use std::io::Read;
use std::sync::Arc;
use std::time::Instant;

use flate2::read::GzDecoder;
use millrace_aws::query_protocol::CLOUDWATCH;
use millrace_aws::{Api, Call, Empty, Error, Response, operation};
use millrace_aws_model::cloudwatch::PutMetricDataInput;

use crate::form;
use crate::series::CloudWatch;

/// AWS's limit for a request. It also applies after decompression.
const MAX_BODY_BYTES: usize = 1 << 20;

/// For JSON. It must precede [`ROUTES`] in an endpoint.
pub static API: Api<CloudWatch> = Api {
    signing_name: CLOUDWATCH.signing_name,
    target_prefix: "GraniteServiceVersion20100801",
    operations: &[operation!("PutMetricData", put).produces()],
};

/// For forms and CBOR.
pub static ROUTES: Api<CloudWatch> = Api {
    signing_name: CLOUDWATCH.signing_name,
    target_prefix: "",
    operations: &[
        operation!("PutMetricData", put).produces().route("POST /"),
        operation!("PutMetricData", put)
            .produces()
            .route("POST /service/GraniteServiceVersion20100801/operation/PutMetricData"),
    ],
};

async fn put(service: Arc<CloudWatch>, mut call: Call) -> Result<Response, Error> {
    if call.header("x-amz-target").is_some_and(|target| !target.ends_with(".PutMetricData")) {
        return Err(form::other_action());
    }
    call.authorize_by_policy("cloudwatch:PutMetricData")?;

    // Nothing waits from here on, so the threads bound the memory of decompressed bodies.
    let input = decode(&mut call)?;
    service.put(&call.principal.to_string(), input, Instant::now())?;
    if call.is_form() { Ok(CLOUDWATCH.document("PutMetricDataResponse", "")) } else { call.reply(&Empty {}) }
}

fn decode(call: &mut Call) -> Result<PutMetricDataInput, Error> {
    let mut body = call.take_body();
    if call.header("content-encoding").is_some_and(|encoding| encoding.eq_ignore_ascii_case("gzip")) {
        body = decompress(&body)?.into();
    }
    if call.is_form() { form::decode(&body) } else { Ok(call.encoding().decode_input(&body)?) }
}

fn decompress(body: &[u8]) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    let read = GzDecoder::new(body).take(MAX_BODY_BYTES as u64 + 1).read_to_end(&mut plain);
    match read {
        Ok(length) if length <= MAX_BODY_BYTES => Ok(plain),
        Ok(_) => Err(Error::validation(format!(
            "The body exceeds {MAX_BODY_BYTES} bytes after decompression; send fewer metrics."
        ))),
        Err(error) => Err(Error::validation(format!("The body is not valid gzip: {error}."))),
    }
}
