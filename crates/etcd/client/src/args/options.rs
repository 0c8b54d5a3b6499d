//! The client's TLS options: the same flags and variables as etcdctl.

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args};

/// Certificates, and what is done without them.
#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub struct TlsArgs {
    /// Authorities that the members' certificates come from [default: those that the system trusts]
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CACERT", help_heading = "TLS")]
    pub(crate) cacert: Option<String>,
    /// The certificate that members are shown
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CERT", help_heading = "TLS")]
    pub(crate) cert: Option<String>,
    /// Its key
    // Most commands have a key of another kind.
    #[arg(id = "tls-key", long = "key", value_name = "FILE", env = "ETCDCTL_KEY", help_heading = "TLS")]
    pub(crate) key: Option<String>,
    /// Do not check the members' certificates
    #[arg(
        long,
        env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY",
        help_heading = "TLS",
        action = ArgAction::Set,
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_value = "false",
        default_missing_value = "true"
    )]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Use http:// for endpoints without a scheme. If this is false, or a certificate is given, https:// is used
    #[arg(
        long,
        env = "ETCDCTL_INSECURE_TRANSPORT",
        help_heading = "TLS",
        action = ArgAction::Set,
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_value = "true",
        default_missing_value = "true"
    )]
    pub(crate) insecure_transport: bool,
}

impl Default for TlsArgs {
    /// As if nothing was given.
    fn default() -> TlsArgs {
        TlsArgs { cacert: None, cert: None, key: None, insecure_skip_tls_verify: false, insecure_transport: true }
    }
}
