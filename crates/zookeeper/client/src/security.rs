//! A client's TLS and SASL settings, from the options of `quorate zk` or the properties of Java's
//! client.

mod credentials;
mod properties;
mod stores;

pub(super) use credentials::use_krb5_conf;
pub(super) use properties::ClientProperties;

use super::encryption::{Transport, ZkTlsArgs};
use super::sasl::Sasl;
use anyhow::{Context, Result, bail};
use clap::Args;
use properties::{SASL_ENABLED, SASL_SECTION, SECURE, is_tls_setting};
use std::path::PathBuf;
use zookeeper_config::error::ConfigError;
use zookeeper_config::jaas;

#[derive(Clone, Debug, Default)]
pub(crate) struct Security {
    pub(super) transport: Transport,
    pub(super) sasl: Option<Sasl>,
}

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct SecurityArgs {
    /// Properties of Java's client, as for zkCli.sh: TLS with PEM, JKS or PKCS12 stores, and SASL
    /// settings
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    pub(super) client_configuration: Option<PathBuf>,
    /// Authenticate with the Client section of a JAAS file: DIGEST-MD5 or Kerberos
    #[arg(long, value_name = "FILE", global = true, help_heading = "SASL")]
    pub(super) jaas: Option<PathBuf>,
    /// Authenticate with DIGEST-MD5. Unlike --jaas, this exposes the password in the process list
    #[arg(long, value_name = "USER:PASSWORD", global = true, help_heading = "SASL")]
    pub(super) sasl: Option<String>,
}

impl Security {
    /// The settings of zkCli.sh. May re-execute the process: see [`use_krb5_conf`].
    pub(super) fn from_properties(properties: &ClientProperties) -> Result<Security, ConfigError> {
        use_krb5_conf(&[properties])?;
        properties.print_warnings();
        Ok(Security {
            transport: stores::transport(properties)?,
            sasl: credentials::sasl(properties)?,
        })
    }
}

impl SecurityArgs {
    /// The settings of `quorate zk`. May re-execute the process: see [`use_krb5_conf`].
    pub(super) fn load(&self, tls: &ZkTlsArgs) -> Result<Security> {
        let properties = self.properties(&ClientProperties::default())?;
        use_krb5_conf(&[&properties])?;
        SecurityArgs::default().load_side(self, Some(tls), properties)
    }

    /// Reads the configuration file, or returns `fallback` if there is none. A file inherits TLS
    /// from `fallback`.
    pub(super) fn properties(&self, fallback: &ClientProperties) -> Result<ClientProperties> {
        let Some(path) = &self.client_configuration else { return Ok(fallback.clone()) };
        Ok(ClientProperties::default().with_file(path)?.inherit_tls(fallback))
    }

    /// The settings for one ensemble, whose own options take precedence over `shared` and `tls`.
    /// `None` disables TLS.
    pub(super) fn load_side(
        &self,
        shared: &SecurityArgs,
        tls: Option<&ZkTlsArgs>,
        mut properties: ClientProperties,
    ) -> Result<Security> {
        properties.print_warnings();
        let own_file = self.client_configuration.as_deref();
        let in_own_file = |key: &str| {
            own_file.is_some_and(|path| properties.is_in_file(path, |name| name == key))
        };
        let has_own_tls = in_own_file(SECURE)
            && (properties.boolean(SECURE, false) != Ok(true)
                || own_file.is_some_and(|path| properties.is_in_file(path, is_tls_setting)));
        let has_own_sasl = self.sasl.is_some()
            || self.jaas.is_some()
            || in_own_file(jaas::PROPERTY)
            || (in_own_file(SASL_ENABLED) && properties.is_false(SASL_ENABLED));
        let transport = match tls {
            None => Transport::Plaintext,
            Some(_) if has_own_tls => stores::transport(&properties)?,
            Some(tls) => transport(tls, &mut properties)?,
        };
        let options = if has_own_sasl { self } else { shared };
        Ok(Security { transport, sasl: options.credentials(properties)? })
    }

    fn credentials(&self, mut properties: ClientProperties) -> Result<Option<Sasl>> {
        match (&self.sasl, &self.jaas) {
            (Some(_), Some(_)) => bail!("--sasl and --jaas cannot be used together"),
            // Parsed here, because clap would quote an invalid value.
            (Some(text), None) => {
                let (user, password) = text
                    .split_once(':')
                    .context("invalid SASL credentials: expected USER:PASSWORD")?;
                return Ok(Some(Sasl::Digest {
                    user: user.to_owned(),
                    password: password.to_owned(),
                }));
            }
            (None, Some(path)) => {
                properties.set(jaas::PROPERTY, &path.to_string_lossy(), "--jaas");
                properties.set(SASL_ENABLED, "true", "--jaas");
            }
            (None, None)
                if properties.get(jaas::PROPERTY).or(properties.get(SASL_SECTION)).is_none() =>
            {
                return Ok(None);
            }
            (None, None) => {}
        }
        // Naming the section makes its absence an error.
        if properties.get(SASL_SECTION).is_none() {
            properties.set(SASL_SECTION, credentials::DEFAULT_SECTION, "--jaas");
        }
        Ok(credentials::sasl(&properties)?)
    }
}

fn transport(tls: &ZkTlsArgs, properties: &mut ClientProperties) -> Result<Transport> {
    if !properties.has_tls_keys() && (tls.tls || tls.has_settings()) {
        return tls.transport();
    }
    if tls.has_settings() {
        bail!(
            "TLS options such as --cacert conflict with zookeeper.ssl.* in the configuration file; \
             use only one"
        );
    }
    if tls.tls {
        properties.set(SECURE, "true", "--tls");
    }
    Ok(stores::transport(properties)?)
}

fn warn(message: &str) {
    eprintln!("warning: {message}");
}
