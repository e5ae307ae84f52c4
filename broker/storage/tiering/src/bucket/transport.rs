//! Tells what `object_store` hides of a PUT: its progress, and the checksum in its response.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, PutPayload};
use tokio::sync::Notify;

const CRC_HEADER: &str = "x-amz-checksum-crc64nvme";
const SLICE_BYTES: usize = 256 << 10;

/// An extension of a PUT request.
#[derive(Clone)]
pub struct Upload {
    pub payload: PutPayload,
    /// Notified whenever the connection takes a slice of the payload.
    pub progress: Arc<Notify>,
}

/// An extension of the response to an [`Upload`]: the server has returned the CRC of the request.
#[derive(Clone)]
pub struct CrcConfirmed;

#[derive(Debug, Clone)]
pub struct Transport(pub reqwest::Client);

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Some(upload) = request.extensions_mut().remove::<Upload>() else { return self.0.call(request).await };

        // `object_store` retries errors of this kind. A repeated PUT stores the same bytes, or finds them.
        self.put(request, upload).await.map_err(|error| HttpError::new(HttpErrorKind::Request, error.without_url()))
    }
}

impl Transport {
    async fn put(&self, request: HttpRequest, upload: Upload) -> reqwest::Result<HttpResponse> {
        let Upload { payload, progress } = upload;
        let slices = payload.into_iter().flat_map(slices).inspect(move |_| progress.notify_one());
        let body = reqwest::Body::wrap_stream(stream::iter(slices.map(Ok::<_, Infallible>)));
        let crc = request.headers().get(CRC_HEADER).cloned();
        let received = self.0.execute(request.map(|_| body).try_into()?).await?;

        let mut response = HttpResponse::new(Bytes::new().into());
        *response.status_mut() = received.status();
        *response.headers_mut() = received.headers().clone();
        if crc.is_some() && crc.as_ref() == received.headers().get(CRC_HEADER) {
            response.extensions_mut().insert(CrcConfirmed);
        }
        *response.body_mut() = received.bytes().await?.into();
        Ok(response)
    }
}

fn slices(part: Bytes) -> impl Iterator<Item = Bytes> {
    (0..part.len()).step_by(SLICE_BYTES).map(move |start| part.slice(start..part.len().min(start + SLICE_BYTES)))
}
