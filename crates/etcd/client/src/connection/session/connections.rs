//! The requests of `quorate connections`.

use super::{Session, root_cause};
use anyhow::{Result, anyhow, bail};
use http_body_util::{BodyExt, Limited};
use tonic::body::Body;
use tonic::codegen::http::{self, StatusCode};
use tower::ServiceExt;
use usage::connections::{ROUTE, Request};

const BODY_BYTES_MAX: usize = 16 << 20;
const UNSUPPORTED: &str = "it runs Go etcd, which cannot report its connections";

impl Session {
    /// Returns `None` if the connection to close does not exist.
    pub(crate) async fn connections(&self, request: Request) -> Result<Option<Vec<u8>>> {
        let post = http::Request::post(format!("{ROUTE}?{request}")).body(Body::empty())?;
        let response = self.transport.clone().oneshot(post).await.map_err(|error| {
            let cause = root_cause(&*error);
            match request {
                Request::List { .. } => anyhow!("{cause}; perhaps {UNSUPPORTED}"),
                Request::Act(_) => anyhow!("{cause}; the request may still take effect"),
            }
        })?;
        let status = response.status();
        match status {
            StatusCode::NOT_FOUND | StatusCode::UNSUPPORTED_MEDIA_TYPE => bail!(UNSUPPORTED),
            StatusCode::GONE => return Ok(None),
            _ => {}
        }

        let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow!(root_cause(&*error)))?.to_bytes();
        if !status.is_success() {
            bail!("{:.512}", String::from_utf8_lossy(&body).trim());
        }
        Ok(Some(body.into()))
    }
}
