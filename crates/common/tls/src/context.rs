//! Builds OpenSSL's configuration from the settings and the files.

use super::error::TlsSetupError;
use super::material::LoadedTlsFiles;
use super::policy::Usage;
use super::settings::Settings;
use super::validity::ChainValidity;
use super::verifier::{VerificationResult, Verifier};
use openssl::error::ErrorStack;
use openssl::ssl::{
    AlpnError, NameType, SniError, Ssl, SslContext, SslContextBuilder, SslMethod, SslMode,
    SslOptions, SslSessionCacheMode, select_next_proto,
};
use std::sync::Arc;

/// At least 112 bits of security: no SHA-1 and no RSA below 2048 bits.
const SECURITY_LEVEL: u32 = 2;
/// Excludes finite field groups, which let an unauthenticated client trigger expensive computation.
const GROUPS: &str = "*X25519MLKEM768:*X25519:P-256:P-384:P-521";
/// A system's OpenSSL before 3.5 has neither ML-KEM nor the `*` that selects key shares.
const CLASSIC_GROUPS: &str = "X25519:P-256:P-384:P-521";
const OPENSSL_3_5: i64 = 0x3050_0000;

/// Maximum size of the list of CA names that helps a client choose its certificate. A longer list
/// is omitted, which lets it choose any: Java rejects a handshake message above 32 KiB.
const CA_NAMES_BYTES_MAX: usize = 30 << 10;

/// Configuration shared by all connections of an acceptor or connector.
pub(crate) struct TlsContext {
    ssl: SslContext,
    pub(crate) verifier: Option<Arc<Verifier>>,
}

/// An acceptor's configuration, and the validity of the certificate that it presents.
pub(crate) struct ServerContext {
    pub(crate) tls: TlsContext,
    pub(crate) validity: ChainValidity,
}

impl ServerContext {
    pub(crate) fn new(
        settings: &Settings,
        files: &LoadedTlsFiles,
    ) -> Result<ServerContext, TlsSetupError> {
        Ok(ServerContext {
            validity: ChainValidity::of(files)?,
            tls: TlsContext::for_server(settings, files)?,
        })
    }
}

impl TlsContext {
    fn for_server(
        settings: &Settings,
        files: &LoadedTlsFiles,
    ) -> Result<TlsContext, TlsSetupError> {
        let mut builder = builder(SslMethod::tls_server(), settings, files)?;
        let verifier = settings
            .requests_client_certificate()
            .then(|| Verifier::new(settings, files, Usage::Client))
            .transpose()?;
        if let Some(verifier) = &verifier {
            let trusted = verifier.trust.certificates();
            if trusted.iter().map(|ca| 2 + ca.fields().subject().as_raw().len()).sum::<usize>()
                <= CA_NAMES_BYTES_MAX
            {
                trusted.iter().try_for_each(|ca| builder.add_client_ca(&ca.x509))?;
            }
            // A resumed session would skip the verification, and a ticket does not hold the chain.
            builder.set_options(SslOptions::NO_TICKET);
        }
        // Go issues one ticket too. OpenSSL's default is two.
        builder.set_num_tickets(usize::from(verifier.is_none()))?;
        let policy = settings.policy;
        let protocols = settings.application_protocols;
        builder.set_servername_callback(move |ssl, _| {
            match ssl.servername_raw(NameType::HOST_NAME) {
                Some(name) if !policy.accepts_server_name(name) => Err(SniError::ALERT_FATAL),
                _ => Ok(()),
            }
        });
        if !protocols.is_empty() {
            let supported = alpn_list(protocols);
            builder.set_alpn_select_callback(move |_, offered| {
                let selected = select_next_proto(&supported, offered);
                protocols
                    .iter()
                    .map(|name| name.as_bytes())
                    .find(|name| Some(*name) == selected)
                    .ok_or(AlpnError::ALERT_FATAL)
            });
        }
        Ok(TlsContext { ssl: builder.build(), verifier: verifier.map(Arc::new) })
    }

    pub(crate) fn for_client(
        settings: &Settings,
        files: &LoadedTlsFiles,
    ) -> Result<TlsContext, TlsSetupError> {
        let mut builder = builder(SslMethod::tls_client(), settings, files)?;
        builder.set_alpn_protos(&alpn_list(settings.application_protocols))?;
        let verifier = (!settings.insecure_skip_verify)
            .then(|| Verifier::new(settings, files, Usage::Server))
            .transpose()?;
        Ok(TlsContext { ssl: builder.build(), verifier: verifier.map(Arc::new) })
    }

    /// The state for a new connection. See [`Verifier::attach`] for `host`.
    pub(crate) fn connection(
        &self,
        host: Option<String>,
    ) -> Result<(Ssl, VerificationResult), ErrorStack> {
        let mut ssl = Ssl::new(&self.ssl)?;
        let verification = self
            .verifier
            .clone()
            .map(|verifier| verifier.attach(&mut ssl, host))
            .unwrap_or_default();
        Ok((ssl, verification))
    }
}

fn builder(
    method: SslMethod,
    settings: &Settings,
    files: &LoadedTlsFiles,
) -> Result<SslContextBuilder, TlsSetupError> {
    let mut builder = SslContext::builder(method)?;
    builder.set_security_level(SECURITY_LEVEL);
    builder.set_groups_list(if openssl::version::number() < OPENSSL_3_5 {
        CLASSIC_GROUPS
    } else {
        GROUPS
    })?;
    builder.set_options(SslOptions::NO_RENEGOTIATION | SslOptions::NO_COMPRESSION);
    builder.set_mode(SslMode::AUTO_RETRY | SslMode::RELEASE_BUFFERS | SslMode::NO_AUTO_CHAIN);
    builder.set_session_cache_mode(SslSessionCacheMode::OFF);
    builder.set_read_ahead(true);
    settings.protocol.apply(&mut builder)?;
    if let Some(identity) = files.identity()? {
        builder.set_certificate(&identity.chain[0].x509)?;
        builder.set_private_key(&identity.key)?;
        identity.chain[1..]
            .iter()
            .try_for_each(|issuer| builder.add_extra_chain_cert(issuer.x509.clone()))?;
    }
    Ok(builder)
}

/// The wire format of RFC 7301 §3.1.
fn alpn_list(protocols: &[&str]) -> Vec<u8> {
    protocols.iter().flat_map(|name| [name.len() as u8].into_iter().chain(name.bytes())).collect()
}
