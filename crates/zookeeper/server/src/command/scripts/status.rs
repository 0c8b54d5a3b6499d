//! `zkServer.sh status`.

use super::super::error::ConfigError;
use super::super::properties;
use super::super::{config, kerberos_auth, load_values};
use super::environment::{self, Environment};
use anyhow::bail;
use resolver::Resolver;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tls::{
    CertificateAndKeyPaths, Connector, EncryptedSocket, Policy, Settings, StoreFormatAndPassword,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Builder;
use zookeeper_config::tls_keys::{self, KeyLookup};

/// Timeout for connecting and reading the response.
const TIMEOUT: Duration = Duration::from_secs(5);

struct Endpoint {
    host: String,
    port: u16,
    is_secure: bool,
}

/// The client's `-Dzookeeper.KEY` flags by key.
struct ClientKeys(BTreeMap<String, String>);

pub(super) fn run(environment: &Environment) -> anyhow::Result<ExitCode> {
    let path = &environment.config;
    // The caller may be unable to read the server's key stores and JAAS file.
    let endpoint =
        configured_endpoint(path).or_else(|error| static_endpoint(path).map(Some).ok_or(error))?;
    if endpoint.as_ref().is_none_or(|endpoint| endpoint.is_secure) {
        println!("Client port not found. Looking for secureClientPort in the static config.");
    }
    let Some(endpoint) = endpoint else {
        println!(
            "Unable to find either secure or unsecure client port in any configs. Terminating."
        );
        return Ok(ExitCode::FAILURE);
    };
    let Endpoint { host, port, is_secure } = &endpoint;
    println!("Client port found: {port}. Client address: {host}. Client SSL: {is_secure}.");
    let mode = query_mode(path, &endpoint)
        .inspect_err(|_| println!("Error contacting service. It is probably not running."))?;
    println!("Mode: {mode}");
    Ok(ExitCode::SUCCESS)
}

/// The address that the server would bind, which may come from its stored membership.
fn configured_endpoint(path: &Path) -> Result<Option<Endpoint>, ConfigError> {
    let mut values = load_values(path)?;
    values.is_probe = true;
    kerberos_auth::use_krb5_conf(&values)?;
    let config = config::config(&mut values, &mut Vec::new())?;
    Ok(config.client_address.or(config.secure_client_address).map(|address| Endpoint {
        host: if address.ip().is_unspecified() {
            "localhost".to_owned()
        } else {
            address.ip().to_string()
        },
        port: address.port(),
        is_secure: config.client_address.is_none(),
    }))
}

fn static_endpoint(path: &Path) -> Option<Endpoint> {
    let properties = properties::load(path).ok()?;
    [("clientPort", false), ("secureClientPort", true)].into_iter().find_map(|(key, is_secure)| {
        let port = environment::value(&properties, key)?.parse().ok()?;
        let host = environment::value(&properties, &format!("{key}Address")).unwrap_or("localhost");
        Some(Endpoint { host: host.trim_matches(['[', ']']).to_owned(), port, is_secure })
    })
}

/// Returns the mode in the server's response to `srvr`.
fn query_mode(path: &Path, endpoint: &Endpoint) -> anyhow::Result<String> {
    let connector = endpoint.is_secure.then(|| connector(path)).transpose()?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let response = match runtime
        .block_on(async { tokio::time::timeout(TIMEOUT, srvr(endpoint, connector)).await })
    {
        Ok(Ok(response)) => String::from_utf8_lossy(&response).into_owned(),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            bail!("the server refused the connection. It is probably not running.");
        }
        Ok(Err(error)) if endpoint.is_secure => {
            bail!(
                "{error}; check -Dzookeeper.ssl.keyStore.* and -Dzookeeper.ssl.trustStore.* in \
                 CLIENT_JVMFLAGS"
            );
        }
        Ok(Err(error)) => bail!("{error}"),
        Err(_) => bail!("no response within {} ms", TIMEOUT.as_millis()),
    };
    match response.lines().find_map(|line| line.strip_prefix("Mode: ")) {
        Some(mode) => Ok(mode.trim().to_owned()),
        None => bail!("{}", response.lines().next().unwrap_or("empty response")),
    }
}

/// Uses the stores in the client's flags. If they name none, presents the server's own certificate.
fn connector(path: &Path) -> Result<Connector, ConfigError> {
    let flags = zookeeper_config::zk_env::client_flags(path.parent())?.flags.into_iter();
    let keys = ClientKeys(
        flags
            .filter_map(|flag| Some((flag.name.strip_prefix("zookeeper.")?.to_owned(), flag.value)))
            .collect(),
    );
    let (ca_file, trust_store) = tls_keys::store(&keys, "ssl.", "trustStore")?.unzip();
    let mut identity = read_identity(&keys)?;
    if identity.is_none() && ca_file.is_none() {
        identity = read_identity(&load_values(path)?)?;
    }
    let (identity, key_store) = identity.unzip();
    let settings = Settings {
        policy: Policy::Java,
        identity,
        key_store: key_store.unwrap_or_default(),
        // The server is local and the request holds no secret. The server's trust store need not
        // contain its own CA.
        insecure_skip_verify: ca_file.is_none(),
        ca_file,
        trust_store: trust_store.unwrap_or_default(),
        protocol: tls_keys::protocol(&keys, "ssl.", &mut Vec::new())?,
        ..Settings::default()
    };
    Connector::new(settings, None).map_err(|error| ConfigError::Validation(error.to_string()))
}

fn read_identity(
    keys: &impl KeyLookup,
) -> Result<Option<(CertificateAndKeyPaths, StoreFormatAndPassword)>, ConfigError> {
    tls_keys::client_identity(keys, "ssl.", "quorate.ssl.key.file")
}

async fn srvr(endpoint: &Endpoint, connector: Option<Connector>) -> io::Result<Vec<u8>> {
    let mut stream = Resolver::system().connect(&endpoint.host, endpoint.port).await?;
    if let Some(connector) = connector {
        // The host name is not verified, because certificates rarely name localhost.
        return secure_srvr(&connector.secure(stream, None).await?).await;
    }
    stream.write_all(b"srvr").await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    Ok(response)
}

async fn secure_srvr(socket: &EncryptedSocket) -> io::Result<Vec<u8>> {
    let flush = || poll_fn(|context| socket.poll_write_ready(context));
    flush().await?;
    socket.try_write_vectored(&[IoSlice::new(b"srvr")])?;
    flush().await?;
    let mut response = Vec::new();
    let mut buffer = [0; 1024];
    loop {
        poll_fn(|context| socket.poll_read_ready(context)).await?;
        match socket.try_read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) if response.is_empty() => return Err(error),
            Ok(0) | Err(_) => return Ok(response),
            Ok(count) => response.extend_from_slice(&buffer[..count]),
        }
    }
}

impl KeyLookup for ClientKeys {
    fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    fn invalid(&self, key: &str, problem: &str) -> ConfigError {
        ConfigError::Validation(format!("-Dzookeeper.{key}={} {problem}", self.text(key)))
    }
}
