//! Connection and output options.

use crate::output::Format;
use clap::builder::{BoolishValueParser, PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgAction, Args};
use cli::dev_endpoints::DevTlsFiles;
use jiff::SignedDuration;
use std::time::Duration;

// Deliberately not `Debug`: it holds passwords.
#[derive(Args, Clone, Default)]
pub(crate) struct ConnectionArgs {
    /// Comma-separated endpoints [default: those of a running `quorate dev`, else 127.0.0.1:2379]
    #[arg(long, value_delimiter = ',', env = "ETCDCTL_ENDPOINTS")]
    pub(crate) endpoints: Vec<String>,
    /// Authenticate as this user
    #[arg(long, value_name = "NAME[:PASSWORD]", env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<String>,
    /// Password for --user; prompted for if omitted
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true)]
    pub(crate) password: Option<String>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// Client TLS options, with etcdctl's flags and environment variables.
#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub struct TlsArgs {
    /// CA bundle for verifying server certificates [default: the system's trusted CAs]
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CACERT", help_heading = "TLS")]
    pub(crate) cacert: Option<String>,
    /// Client certificate
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CERT", help_heading = "TLS")]
    pub(crate) cert: Option<String>,
    /// Private key of the client certificate
    #[arg(id = "tls-key", long = "key", value_name = "FILE", env = "ETCDCTL_KEY", help_heading = "TLS")]
    pub(crate) key: Option<String>,
    /// Do not verify server certificates
    #[arg(long, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", help_heading = "TLS", optional_bool = "false")]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Use http:// for endpoints without a scheme, unless a certificate is given
    #[arg(long, env = "ETCDCTL_INSECURE_TRANSPORT", help_heading = "TLS", optional_bool = "true")]
    pub(crate) insecure_transport: bool,
}

impl Default for TlsArgs {
    fn default() -> TlsArgs {
        TlsArgs { cacert: None, cert: None, key: None, insecure_skip_tls_verify: false, insecure_transport: true }
    }
}

impl From<DevTlsFiles> for TlsArgs {
    fn from(DevTlsFiles { cacert, cert, key }: DevTlsFiles) -> TlsArgs {
        TlsArgs { cacert: Some(cacert), cert: Some(cert), key: Some(key), ..TlsArgs::default() }
    }
}

#[derive(Args, Default)]
pub(crate) struct QuorateOptions {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_parser = quorate_format())]
    pub(crate) write_out: Option<Format>,
    /// Request timeout, including retries
    #[arg(long, value_name = "SECONDS", default_value = "8", value_parser = cli::units::seconds)]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
}

#[derive(Args)]
pub(crate) struct EtcdctlOptions {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "simple")]
    pub(crate) write_out: Format,
    /// Print keys and values in hexadecimal
    #[arg(long)]
    pub(crate) hex: bool,
    /// Request timeout, including retries
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = go_duration)]
    pub(crate) command_timeout: Duration,
    /// Connection timeout
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = go_duration)]
    pub(crate) dial_timeout: Duration,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
}

pub(super) trait ArgExt {
    /// Accepts `--flag`, `--flag=true` and `--flag=false`.
    fn optional_bool(self, default: &'static str) -> Self;
}

impl ArgExt for clap::Arg {
    fn optional_bool(self, default: &'static str) -> Self {
        let arg = self.action(ArgAction::Set).value_name("BOOL").value_parser(BoolishValueParser::new()).required(false);
        arg.num_args(0..=1).require_equals(true).default_value(default).default_missing_value("true")
    }
}

fn quorate_format() -> impl TypedValueParser<Value = Format> {
    let formats =
        [("simple", "Plain text"), ("table", "Aligned columns"), ("json", "etcdctl's JSON, with keys and values in base64")];
    PossibleValuesParser::new(formats.map(|(name, help)| PossibleValue::new(name).help(help))).map(|name| match name.as_str() {
        "table" => Format::Columns,
        "json" => Format::Json,
        _ => Format::Simple,
    })
}

pub(crate) fn go_duration(text: &str) -> Result<Duration, &'static str> {
    let duration = if text == "0" { Some(SignedDuration::ZERO) } else { text.parse().ok() };
    duration.and_then(|duration| duration.try_into().ok()).ok_or("expected a duration such as 500ms, 5s or 1m30s")
}
