//! Connection and output options.

use crate::output::Format;
use crate::user::MISSING_USER;
use clap::builder::{BoolishValueParser, PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgAction, Args, FromArgMatches};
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
    /// An auth token to send instead of authenticating.
    #[arg(skip)]
    pub(crate) token: Option<String>,
    /// The name that server certificates must have, instead of the endpoint's host.
    #[arg(skip)]
    pub(crate) server_name: Option<String>,
    #[arg(skip)]
    pub(crate) password_prompt: Option<&'static str>,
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
    #[arg(
        id = "tls-key",
        long = "key",
        value_name = "FILE",
        env = "ETCDCTL_KEY",
        help_heading = "TLS"
    )]
    pub(crate) key: Option<String>,
    /// Do not verify server certificates
    #[arg(
        long,
        env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY",
        help_heading = "TLS",
        optional_bool = "false"
    )]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Use http:// for endpoints without a scheme, unless another TLS option is given
    #[arg(long, env = "ETCDCTL_INSECURE_TRANSPORT", help_heading = "TLS", optional_bool = "true")]
    pub(crate) insecure_transport: bool,
}

impl TlsArgs {
    /// Whether any option asks for TLS.
    pub(crate) fn imply_tls(&self) -> bool {
        let has_file = [&self.cacert, &self.cert, &self.key]
            .into_iter()
            .flatten()
            .any(|file| !file.is_empty());
        has_file || self.insecure_skip_tls_verify || !self.insecure_transport
    }

    /// Whether the command line changed a setting, as opposed to the `ETCDCTL_*` variables.
    pub fn differs_from_environment(&self) -> bool {
        let matches =
            TlsArgs::augment_args(clap::Command::new("tls")).try_get_matches_from(["tls"]);
        matches
            .and_then(|matches| TlsArgs::from_arg_matches(&matches))
            .is_ok_and(|environment| environment != *self)
    }
}

impl Default for TlsArgs {
    fn default() -> TlsArgs {
        TlsArgs {
            cacert: None,
            cert: None,
            key: None,
            insecure_skip_tls_verify: false,
            insecure_transport: true,
        }
    }
}

impl From<DevTlsFiles> for TlsArgs {
    fn from(DevTlsFiles { cacert, cert, key }: DevTlsFiles) -> TlsArgs {
        TlsArgs { cacert: Some(cacert), cert: Some(cert), key: Some(key), ..TlsArgs::default() }
    }
}

/// The output options of a command that prints either one text report or JSON.
#[derive(Args, Clone, Debug, Default)]
pub struct OutputArgs {
    /// Output format. simple and table both select the text report
    #[arg(short, long, value_name = "FORMAT", value_parser = ["simple", "table", "json"])]
    write_out: Option<String>,
    /// Same as -w json
    #[arg(long, conflicts_with = "write_out")]
    json: bool,
}

impl OutputArgs {
    pub fn is_json(&self) -> bool {
        self.json || self.write_out.as_deref() == Some("json")
    }

    /// Like [`OutputArgs::is_json`], for a command that also reads the `ETCDCTL_*` variables.
    pub fn is_json_for_etcd(&self) -> bool {
        self.is_json()
            || (self.write_out.is_none()
                && variable("WRITE_OUT").is_some_and(|format| format == "json"))
    }
}

#[derive(Args, Default)]
pub(crate) struct QuorateOptions {
    /// Output format [default: ETCDCTL_WRITE_OUT]
    #[arg(short, long, value_name = "FORMAT", value_parser = quorate_format())]
    pub(crate) write_out: Option<Format>,
    /// Same as -w json
    #[arg(long, conflicts_with = "write_out")]
    pub(crate) json: bool,
    /// Request timeout, including retries [default: ETCDCTL_COMMAND_TIMEOUT, else 8; for status, 2
    /// per query]
    #[arg(long, alias = "command-timeout", value_name = "SECONDS", value_parser = cli::units::seconds)]
    pub(crate) timeout: Option<Duration>,
    /// Timeout for each connection attempt; with several endpoints, at most a quarter of --timeout
    /// [default: ETCDCTL_DIAL_TIMEOUT, else 1]
    #[arg(long, value_name = "SECONDS", value_parser = cli::units::seconds)]
    pub(crate) dial_timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
}

impl QuorateOptions {
    /// Fills in the options that the command line omits, and warns about settings without effect.
    pub(crate) fn apply_variables(&mut self, prints_values_only: bool) {
        if self.write_out.is_none() && !self.json && !prints_values_only {
            let format = parse_variable("WRITE_OUT", |name| {
                format_named(name).ok_or("expected simple, table or json")
            });
            // `simple` is etcdctl's default, and selects each command's own.
            self.write_out = format.filter(|format| *format != Format::Simple);
        }
        self.timeout = self.timeout.or_else(|| parse_variable("COMMAND_TIMEOUT", go_duration));
        self.dial_timeout =
            self.dial_timeout.or_else(|| parse_variable("DIAL_TIMEOUT", go_duration));
        let ConnectionArgs { endpoints, user, password, token, .. } = &mut self.connection;
        if user.is_none() {
            *token = variable("AUTH_JWT_TOKEN");
        }
        if user.is_none() && password.is_some() {
            eprintln!("quorate: warning: {MISSING_USER}");
        }
        if endpoints.is_empty() && variable("DISCOVERY_SRV").is_some() {
            eprintln!(
                "quorate: warning: only etcdctl reads ETCDCTL_DISCOVERY_SRV; set --endpoints"
            );
        }
    }
}

/// Returns the value of `ETCDCTL_{name}`, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(format!("ETCDCTL_{name}")).ok().filter(|value| !value.is_empty())
}

/// An invalid value is only a warning, because it may be valid for etcdctl.
fn parse_variable<T>(name: &str, parse: impl Fn(&str) -> Result<T, &'static str>) -> Option<T> {
    let value = variable(name)?;
    parse(&value)
        .inspect_err(|reason| {
            eprintln!("quorate: warning: ignoring ETCDCTL_{name}={value}: {reason}")
        })
        .ok()
}

#[derive(Args)]
pub(crate) struct EtcdctlOptions {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "simple")]
    pub(crate) write_out: Format,
    /// Print keys and values in hexadecimal; with -w fields and `member list -w json`, print IDs in
    /// hexadecimal
    #[arg(long)]
    pub(crate) hex: bool,
    /// Request timeout, including retries [default: 5s, and none for the transfer of a snapshot]
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    pub(crate) command_timeout: Option<Duration>,
    /// Connection timeout
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = go_duration)]
    pub(crate) dial_timeout: Duration,
    /// Idle time before a connection is checked with a ping; raised to 6s, because members reject
    /// frequent pings. 0 disables pings
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = go_duration)]
    pub(crate) keepalive_time: Duration,
    /// Timeout for the response to a ping
    #[arg(long, value_name = "DURATION", default_value = "6s", value_parser = go_duration)]
    pub(crate) keepalive_timeout: Duration,
    /// Maximum size of a request; 0 leaves the limit to the member
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    pub(crate) max_request_bytes: usize,
    /// Maximum size of a response; 0 means no limit
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    pub(crate) max_recv_bytes: usize,
    /// Find the endpoints in the DNS SRV records of this domain
    #[arg(short, long, value_name = "DOMAIN")]
    pub(crate) discovery_srv: Option<String>,
    /// Suffix of the service name in the SRV records
    #[arg(long, value_name = "NAME")]
    pub(crate) discovery_srv_name: Option<String>,
    /// Accept discovered endpoints without TLS; if false, certificates must be valid for the domain
    #[arg(long, optional_bool = "true")]
    pub(crate) insecure_discovery: bool,
    /// Authenticate with this token instead of --user
    #[arg(long, value_name = "TOKEN")]
    pub(crate) auth_jwt_token: Option<String>,
    /// Print the settings and the connection attempts to standard error
    #[arg(long)]
    pub(crate) debug: bool,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
}

pub(super) trait ArgExt {
    /// Accepts `--flag`, `--flag=true` and `--flag=false`.
    fn optional_bool(self, default: &'static str) -> Self;
}

impl ArgExt for clap::Arg {
    fn optional_bool(self, default: &'static str) -> Self {
        let arg = self
            .action(ArgAction::Set)
            .value_name("BOOL")
            .value_parser(BoolishValueParser::new())
            .required(false);
        arg.num_args(0..=1)
            .require_equals(true)
            .default_value(default)
            .default_missing_value("true")
    }
}

fn quorate_format() -> impl TypedValueParser<Value = Format> {
    let formats = [
        ("simple", "Plain text"),
        ("table", "Aligned columns"),
        ("json", "etcdctl's JSON, with keys and values in base64"),
    ];
    PossibleValuesParser::new(formats.map(|(name, help)| PossibleValue::new(name).help(help)))
        .map(|name| format_named(&name).unwrap_or(Format::Simple))
}

fn format_named(name: &str) -> Option<Format> {
    match name {
        "simple" => Some(Format::Simple),
        "table" => Some(Format::Columns),
        "json" => Some(Format::Json),
        _ => None,
    }
}

pub(crate) fn go_duration(text: &str) -> Result<Duration, &'static str> {
    let text = if text.starts_with('.') { &format!("0{text}") } else { text };
    let duration = if text == "0" { Some(SignedDuration::ZERO) } else { text.parse().ok() };
    duration
        .and_then(|duration| duration.try_into().ok())
        .ok_or("expected a duration such as 500ms, 5s or 1m30s")
}
