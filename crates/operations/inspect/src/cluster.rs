//! The connection options of both products.
//!
//! The clients' options share names but not environment variables, and only the source determines
//! the product. So the options are collected here, and parsed by that product's client.

use archive::Product;
use clap::Args;
use etcd_client::UserArgs;

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub struct ClusterArgs {
    /// Comma-separated endpoints of the running cluster [default: as for `quorate get` or
    /// `quorate zk`, whose ETCDCTL_* or QUORATE_ZK_* variables apply]
    #[arg(long, visible_alias = "servers")]
    pub(crate) endpoints: Vec<String>,
    #[command(flatten)]
    credentials: UserArgs,
    /// Timeout for connecting. Afterwards, an unavailable cluster is retried for at least a minute
    /// [default: 8]
    #[arg(long, alias = "command-timeout", value_name = "SECONDS")]
    timeout: Option<String>,
    /// CA bundle for verifying server certificates
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// Client certificate
    #[arg(long, value_name = "FILE")]
    cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// Do not verify server certificates
    #[arg(long)]
    insecure_skip_tls_verify: bool,
    /// Timeout for each connection attempt
    #[arg(long, value_name = "SECONDS", help_heading = "etcd")]
    dial_timeout: Option<String>,
    /// Use http:// for endpoints without a scheme, unless another TLS option is given
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "etcd")]
    insecure_transport: Option<String>,
    /// Use TLS, as required by a secureClientPort. Implied by --cacert and --cert
    #[arg(long, help_heading = "ZooKeeper")]
    tls: bool,
    /// Authenticate with these digest credentials, unchanged
    #[arg(long, value_name = "USER:PASSWORD", conflicts_with_all = ["user", "password"], help_heading = "ZooKeeper")]
    digest: Option<String>,
    /// Authenticate with any scheme, such as "digest:user:password". Can be repeated
    #[arg(long, value_name = "SCHEME:CREDENTIALS", help_heading = "ZooKeeper")]
    auth: Vec<String>,
    /// Properties of Java's client, as for zkCli.sh: TLS with PEM, JKS or PKCS12 stores, and SASL
    /// settings
    #[arg(long, value_name = "FILE", help_heading = "ZooKeeper")]
    client_configuration: Option<String>,
    /// Authenticate with the Client section of a JAAS file: DIGEST-MD5 or Kerberos
    #[arg(long, value_name = "FILE", help_heading = "ZooKeeper")]
    jaas: Option<String>,
    /// Authenticate with DIGEST-MD5. Unlike --jaas, this exposes the password in the process list
    #[arg(long, value_name = "USER:PASSWORD", help_heading = "ZooKeeper")]
    sasl: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("--{option} does not apply to the data of {}", .product.name())]
pub struct OtherProduct {
    pub option: &'static str,
    pub product: Product,
}

/// An option that the command line has.
pub struct GivenOption<'a> {
    name: &'static str,
    value: Option<&'a str>,
    /// The product whose client accepts the option.
    owner: Product,
}

impl ClusterArgs {
    /// The command line for the client of `product`.
    pub fn arguments(&self, product: Product) -> Result<Vec<String>, OtherProduct> {
        let spell = |GivenOption { name, value, owner }| match value {
            _ if owner != product => Err(OtherProduct { option: name, product }),
            Some(value) => Ok(format!("--{name}={value}")),
            None => Ok(format!("--{name}")),
        };
        self.options(product).into_iter().map(spell).collect()
    }

    pub fn options(&self, product: Product) -> Vec<GivenOption<'_>> {
        let options = [
            ("endpoints", self.endpoints.as_slice(), product),
            ("user", self.credentials.user.as_slice(), product),
            ("password", self.credentials.password.as_slice(), product),
            ("timeout", self.timeout.as_slice(), product),
            ("cacert", self.cacert.as_slice(), product),
            ("cert", self.cert.as_slice(), product),
            ("key", self.key.as_slice(), product),
            ("dial-timeout", self.dial_timeout.as_slice(), Product::Etcd),
            ("insecure-transport", self.insecure_transport.as_slice(), Product::Etcd),
            ("digest", self.digest.as_slice(), Product::ZooKeeper),
            ("auth", self.auth.as_slice(), Product::ZooKeeper),
            ("client-configuration", self.client_configuration.as_slice(), Product::ZooKeeper),
            ("jaas", self.jaas.as_slice(), Product::ZooKeeper),
            ("sasl", self.sasl.as_slice(), Product::ZooKeeper),
        ];
        let flags = [
            ("insecure-skip-tls-verify", self.insecure_skip_tls_verify, product),
            ("tls", self.tls, Product::ZooKeeper),
        ];

        let mut given = Vec::new();
        for (name, values, owner) in options {
            given.extend(values.iter().map(|value| GivenOption {
                name,
                value: Some(value),
                owner,
            }));
        }
        for (name, is_set, owner) in flags {
            given.extend(is_set.then_some(GivenOption { name, value: None, owner }));
        }
        given
    }
}

impl GivenOption<'_> {
    /// Returns the argument up to its password, and whether it has one.
    pub fn without_password(&self) -> (String, bool) {
        let name = self.name;
        let Some(value) = self.value else { return (format!("--{name}"), false) };
        let up_to_colon = |number: usize| {
            value.match_indices(':').nth(number).map_or("", |(index, _)| &value[..=index])
        };

        let (public, has_password) = match name {
            "endpoints" => {
                (value.split(',').map(without_user_info).collect::<Vec<_>>().join(","), false)
            }
            "password" => (String::new(), true),
            "user" if !value.contains(':') => (value.to_owned(), false),
            "auth" if value.starts_with("digest:") => (up_to_colon(1).to_owned(), true),
            "user" | "digest" | "sasl" | "auth" => (up_to_colon(0).to_owned(), true),
            _ => (value.to_owned(), false),
        };
        (format!("--{name}={public}"), has_password)
    }
}

/// The etcd client ignores a `USER:PASSWORD@` in an endpoint.
fn without_user_info(endpoint: &str) -> String {
    let (scheme, rest) =
        endpoint.split_at(endpoint.find("://").map_or(0, |index| index + "://".len()));
    match rest.rsplit_once('@') {
        Some((_, address)) if !endpoint.starts_with("unix") => format!("{scheme}{address}"),
        _ => endpoint.to_owned(),
    }
}
