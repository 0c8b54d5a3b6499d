//! `zkServer.sh status`.

use super::error::ConfigError;
use super::sources::ConfiguredValues;
use super::{config, kerberos_auth};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};

/// Timeout for connecting and reading the response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Prints the server's status with the exact wording of `zkServer.sh status`, which health probes parse.
pub(super) fn status(path: &Path, mut values: ConfiguredValues) -> Result<ExitCode, ConfigError> {
    kerberos_auth::use_krb5_conf(&values)?;
    let config = config::config(&mut values, &mut Vec::new())?;
    eprintln!("Using config: {}", path.display());
    let Some(address) = config.client_address else {
        eprintln!("Client port not found in {}", path.display());
        return Ok(ExitCode::FAILURE);
    };
    let (host, endpoint) = match address.ip() {
        ip if ip.is_unspecified() => ("localhost".to_owned(), format!("localhost:{}", address.port())),
        ip => (ip.to_string(), address.to_string()),
    };
    println!("Client port found: {}. Client address: {host}. Client SSL: false.", address.port());
    let query = |runtime: Runtime| runtime.block_on(query_mode(&endpoint));
    match Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string()).and_then(query) {
        Ok(mode) => {
            println!("Mode: {mode}");
            Ok(ExitCode::SUCCESS)
        }
        Err(reason) => {
            eprintln!("Error contacting service. It is probably not running. ({reason})");
            Ok(ExitCode::FAILURE)
        }
    }
}

/// Returns the mode in the server's response to `srvr`.
async fn query_mode(address: &str) -> Result<String, String> {
    let response = match tokio::time::timeout(TIMEOUT, srvr(address)).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return Err("connection refused".to_owned()),
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => return Err(format!("no response within {} ms", TIMEOUT.as_millis())),
    };
    match response.lines().find_map(|line| line.strip_prefix("Mode: ")) {
        Some(mode) => Ok(mode.trim().to_owned()),
        None => Err(response.lines().next().unwrap_or("empty response").to_owned()),
    }
}

async fn srvr(address: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"srvr").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}
