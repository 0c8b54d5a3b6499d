//! Fetches the reports of all pods.

use crate::args::SetArgs;
use crate::sizes;
use anyhow::{Context, Result, anyhow};
use futures_util::future::join_all;
use reconciler::{PodNames, Poll, Probe, Report, SIZE_MAX};
use resolver::{LookupError, Resolver};
use runtime::http_client::get_once;
use std::net::SocketAddr;
use std::time::Duration;
use tls::{Connector, Settings, TlsSetupError};
use tokio::time::timeout;

pub(crate) const REPORT_PATH: &str = "/pod";
/// Minimum timeout for a pod's DNS lookup, and again for its report.
const STEP_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Timeout for a lookup through the search domains. Some of those lead to a server that never
/// responds.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size of a report.
const REPORT_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Poller {
    names: PodNames,
    args: SetArgs,
    step_timeout: Duration,
    /// Argo CD runs `wait` before the CA file exists, so an error matters only once a pod does.
    tls: Result<Option<Connector>, TlsSetupError>,
}

impl Poller {
    pub(crate) fn new(args: &SetArgs) -> Result<Poller> {
        let settings = args
            .ca_file
            .clone()
            .map(|ca_file| Settings { ca_file: Some(ca_file), ..Settings::default() });
        let tls = settings.map(|settings| Connector::new(settings, None)).transpose();
        Ok(Poller {
            names: args.names()?.0,
            args: args.clone(),
            step_timeout: STEP_TIMEOUT_MIN,
            tls,
        })
    }

    pub(crate) fn raise_timeout(&mut self, step_timeout: Duration) {
        self.step_timeout = self.step_timeout.max(step_timeout);
    }

    pub(crate) fn check_tls(&self) -> Result<()> {
        self.tls().map(drop)
    }

    fn tls(&self) -> Result<Option<Connector>> {
        self.tls.as_ref().cloned().map_err(|error| anyhow!("{error}"))
    }

    /// Polls all pods at once. `own` takes the place of the pod that it names.
    pub(crate) async fn poll(&self, own: Option<&Report>) -> Poll {
        let pods = sizes::pods_max(&self.args).unwrap_or(SIZE_MAX);
        let probes = (0..SIZE_MAX).map(|ordinal| async move {
            let host = self.names.host(ordinal);
            if let Some(own) = own.filter(|own| own.host == host) {
                return Probe::Responded(own.clone());
            }
            let addresses =
                match in_time(self.step_timeout, self.resolve(&host, ordinal < pods)).await {
                    Ok(addresses) if addresses.is_empty() => return Probe::Absent,
                    Ok(addresses) => addresses,
                    Err(error) if ordinal < pods => {
                        return Probe::Unreachable(format!("cannot resolve its name: {error:#}"));
                    }
                    Err(_) => return Probe::Absent,
                };
            match in_time(self.step_timeout, self.fetch(&host, addresses)).await {
                Ok(report) => Probe::Responded(report),
                Err(error) => Probe::Unreachable(format!("{error:#}")),
            }
        });
        Poll::new(&self.names, join_all(probes).await)
    }

    /// Uses a new connection, because an old one could lead to a pod that has been replaced.
    async fn fetch(&self, host: &str, addresses: Vec<SocketAddr>) -> Result<Report> {
        let tls = self.tls()?;
        let body = get_once(host, addresses, tls, REPORT_PATH, REPORT_BYTES_MAX).await?;
        serde_json::from_slice(&body).context("invalid report")
    }

    /// Returns no address only if DNS denies that the name exists. While DNS fails, an expected pod
    /// keeps its last addresses.
    async fn resolve(&self, host: &str, is_expected: bool) -> Result<Vec<SocketAddr>> {
        let resolver = Resolver::system();
        let port = self.args.port;
        let absolute = format!("{host}.");
        let found = if is_expected {
            resolver.resolve(&absolute, port).await
        } else {
            resolver.lookup(&absolute, port).await
        };
        let error = match found {
            Ok(addresses) => return Ok(addresses),
            Err(error) => error,
        };

        // A short name is relative to a search domain. A full one must not be searched for: a
        // domain may have a wildcard record.
        if !host.contains(".svc.")
            && let Ok(Ok(addresses)) = timeout(SEARCH_TIMEOUT, resolver.lookup(host, port)).await
        {
            return Ok(addresses);
        }
        match error {
            LookupError::Denied(_) => Ok(Vec::new()),
            LookupError::Failed(_) => Err(error.into()),
        }
    }
}

async fn in_time<T>(limit: Duration, step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, step).await.map_err(|_| anyhow!("no response within {} s", limit.as_secs()))?
}
