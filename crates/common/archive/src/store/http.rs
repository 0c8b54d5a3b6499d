//! The S3 library's HTTP client, on the TLS library and the trusted CAs that the rest of Quorate uses.

use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use std::error::Error;
use std::io;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a request and its response: a fixed part, and the time of the transfer at a minimum rate.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const BYTES_PER_SECOND_MIN: u64 = 100_000;

#[derive(Clone, Debug)]
pub(super) struct Connector(Client<tls::HttpConnector, HttpRequestBody>);

impl Connector {
    pub(super) fn new() -> crate::Result<Connector> {
        let ca_file = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()).map(Into::into);
        let tls = tls::Connector::new(tls::Settings { ca_file, ..tls::Settings::default() }, None);
        let tls = tls.map_err(|error| format!("cannot load the CAs for S3: {error}"))?;
        Ok(Connector(Client::builder(TokioExecutor::new()).build(tls::HttpConnector::new(tls, CONNECT_TIMEOUT))))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Connector {
    /// Reads the whole response, because all objects are small.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = within_timeout(request.body().content_length() as u64, self.0.request(request)).await?;
        let kind = |is_connect| if is_connect { HttpErrorKind::Connect } else { HttpErrorKind::Request };
        let (head, body) = response.map_err(|error| root_cause(kind(error.is_connect()), &error))?.into_parts();
        let length = head.headers.get(http::header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
        let body = within_timeout(length.unwrap_or(0), body.collect()).await?;
        let body = body.map_err(|error| root_cause(HttpErrorKind::Interrupted, &error))?;
        Ok(HttpResponse::from_parts(head, body.to_bytes().into()))
    }
}

async fn within_timeout<T>(bytes: u64, transfer: impl Future<Output = T>) -> Result<T, HttpError> {
    let timeout = REQUEST_TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    let timed_out =
        |_| HttpError::new(HttpErrorKind::Timeout, io::Error::other(format!("no response in {} s", timeout.as_secs())));
    tokio::time::timeout(timeout, transfer).await.map_err(timed_out)
}

/// hyper's own message only names the phase that failed.
fn root_cause(kind: HttpErrorKind, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
    HttpError::new(kind, io::Error::other(cause.to_string()))
}
