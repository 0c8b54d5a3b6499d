//! The S3 library's HTTP client. It turns an error response into a [`Failure`], because the
//! library's errors hide the status, the code and the headers, and quote the whole body.
//!
//! The library's default client, reqwest, hides its connections. Timeouts by [`Progress`] need
//! their byte counts and a socket option; with reqwest's timeouts, a slow upload would fail like a
//! stalled one.

use super::OBJECT_BYTES_MAX;
use super::clock::ServerClock;
use super::connector::Connector;
use super::error::ObjectTooLarge;
use super::failure::{self, Failure, Kind};
use super::progress::Progress;
use super::proxy::{Proxies, is_https};
use async_trait::async_trait;
use bytes::Bytes;
use http::header::{AGE, AUTHORIZATION, CONTENT_LENGTH, DATE, ETAG, PROXY_AUTHORIZATION};
use http::{HeaderValue, Method, StatusCode};
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

#[derive(Clone, Debug)]
pub(super) enum Server {
    S3(Arc<ServerClock>),
    Sts,
    Container,
    InstanceMetadata,
}

/// The client for one server.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    server: Server,
    client: Client<Connector, HttpRequestBody>,
    proxies: Arc<Proxies>,
    has_responded: Arc<AtomicBool>,
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let route = self.describe_route(&request);
        self.send(request).await.map_err(|failure| {
            HttpError::new(HttpErrorKind::Unknown, self.attribute(failure, &route))
        })
    }
}

impl Transport {
    pub(super) fn new(server: Server, tls: tls::Connector) -> Transport {
        let proxies = Arc::new(match server {
            Server::S3(_) | Server::Sts => Proxies::from_env(),
            // These addresses are local to the host, and their responses are plaintext credentials.
            Server::Container | Server::InstanceMetadata => Proxies::default(),
        });
        let client = Client::builder(TokioExecutor::new())
            .build(Connector { tls, proxies: proxies.clone() });
        Transport { server, client, proxies, has_responded: Arc::default() }
    }

    /// Reads the whole response, because all objects are small.
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        let is_forwarded = self.authorize(&mut request)?;
        let secrets = failure::secrets(request.uri(), request.headers());
        let is_token_request =
            matches!(self.server, Server::InstanceMetadata) && request.method() == Method::PUT;
        let is_listing = request
            .uri()
            .query()
            .is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2"));

        let progress = Progress::of(&mut request);
        let sent = Instant::now();
        let response = progress.wait(self.client.request(request)).await?;
        let received = Instant::now();
        let (mut head, body) = response.into_parts();
        self.has_responded.fetch_or(head.status.is_success() || !is_forwarded, Ordering::Relaxed);
        let body = progress.wait(read_body(body, OBJECT_BYTES_MAX)).await?;
        let body = body.ok_or_else(|| Failure::permanent(ObjectTooLarge))?;

        // An error without a code may come from a proxy, and a response with an age comes from a
        // cache.
        let error =
            (!head.status.is_success()).then(|| String::from_utf8_lossy(&body).into_owned());
        if error.as_deref().is_none_or(|xml| failure::element(xml, "Code").is_some()) {
            self.has_responded.store(true, Ordering::Relaxed);
            if let (Server::S3(clock), Some(date)) = (&self.server, head.headers.get(DATE))
                && head.headers.get(AGE).is_none_or(|age| age == "0")
            {
                clock.record(date.as_bytes(), sent, received);
            }
        }

        match error {
            // The library needs this status for AWS_IMDSV1_FALLBACK.
            Some(_) if is_token_request && head.status == StatusCode::FORBIDDEN => {
                Ok(HttpResponse::from_parts(head, String::new().into()))
            }
            Some(xml) => Err(Failure::from_response(&head, &xml, &secrets)),
            None => {
                if is_listing {
                    check_continuation(&String::from_utf8_lossy(&body))?;
                }
                // The library requires both headers, but not every server sends them.
                head.headers.entry(ETAG).or_insert(HeaderValue::from_static(""));
                head.headers.insert(CONTENT_LENGTH, HeaderValue::from(body.len()));
                Ok(HttpResponse::from_parts(head, body.into()))
            }
        }
    }

    /// Adds the container's token or the proxy's credentials. Returns whether a proxy forwards the
    /// request in plaintext.
    fn authorize(&self, request: &mut HttpRequest) -> Result<bool, Failure> {
        if matches!(self.server, Server::Container) {
            request.headers_mut().remove(AUTHORIZATION);
            if let Some(token) = container_token()? {
                request.headers_mut().insert(AUTHORIZATION, token);
            }
        }

        let Some(proxy) = self.proxies.select(request.uri()).map_err(Failure::permanent)? else {
            return Ok(false);
        };
        if is_https(request.uri()) {
            return Ok(false);
        }
        if let Some(authorization) = proxy.authorization {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
        }
        Ok(true)
    }

    /// Omits the path and the query, which may contain a token.
    fn describe_route(&self, request: &HttpRequest) -> String {
        let address = request
            .uri()
            .authority()
            .and_then(|authority| authority.as_str().rsplit('@').next())
            .unwrap_or_default();
        match self.proxies.select(request.uri()) {
            Ok(Some(proxy)) => format!("{address} through the proxy {}", proxy.uri),
            _ => address.to_owned(),
        }
    }

    fn attribute(&self, failure: Failure, route: &str) -> Failure {
        let kind = match (failure.kind, &self.server) {
            (Kind::Transient, _) if !self.has_responded.load(Ordering::Relaxed) => {
                Kind::Unreachable
            }
            (Kind::Transient, _) | (_, Server::S3(_)) => failure.kind,
            // The status of a credential server says nothing about an object.
            _ => Kind::Permanent,
        };
        let context = match self.server {
            Server::S3(_) => "",
            Server::Sts => "no credentials for the web identity from ",
            Server::Container => "no container credentials from ",
            Server::InstanceMetadata => {
                "no credentials in the environment, or from the instance metadata service at "
            }
        };
        Failure { kind, message: format!("{context}{route}: {failure}") }
    }
}

/// Returns `None` if the body exceeds `bytes_max`.
async fn read_body<B: BodyExt<Data = Bytes> + Unpin>(
    mut body: B,
    bytes_max: usize,
) -> Result<Option<Bytes>, B::Error> {
    let mut contents = Vec::new();
    while body.size_hint().lower().saturating_add(contents.len() as u64) <= bytes_max as u64 {
        let Some(frame) = body.frame().await else { return Ok(Some(contents.into())) };
        contents.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(None)
}

/// The library takes a page without a token for the last one. Objects that are not listed would
/// then count as lost.
fn check_continuation(page: &str) -> Result<(), Failure> {
    let is_truncated = failure::element(page, "IsTruncated")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if is_truncated && failure::element(page, "NextContinuationToken").is_none() {
        let message = "the listing is truncated, but has no continuation token; the server must support \
             ListObjectsV2";
        return Err(Failure::permanent(message));
    }
    Ok(())
}

/// The file is read for each request, because its token is rotated.
fn container_token() -> Result<Option<HeaderValue>, Failure> {
    let token = match std::env::var_os("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        .filter(|path| !path.is_empty())
    {
        Some(path) => storage::whole_file::read_to_string(&path).map_err(|error| {
            Failure::permanent(format!("cannot read {}: {error}", path.display()))
        })?,
        None => std::env::var("AWS_CONTAINER_AUTHORIZATION_TOKEN").unwrap_or_default(),
    };
    let token = HeaderValue::from_str(token.trim())
        .map_err(|_| Failure::permanent("the authorization token contains a control character"))?;
    Ok((!token.is_empty()).then_some(token))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::Full;

    #[tokio::test]
    async fn body_may_have_exactly_the_limit() {
        let body = || Full::new(Bytes::from("abc"));
        assert_eq!(read_body(body(), 3).await, Ok(Some("abc".into())));
        assert_eq!(read_body(body(), 2).await, Ok(None));

        // This body does not announce its length.
        assert_eq!(read_body(body().map_frame(|frame| frame), 2).await, Ok(None));
    }
}
