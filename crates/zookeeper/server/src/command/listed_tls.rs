//! Client TLS for a secure port that a `server.N` line names, now or after a reconfig.

use super::encryption::client_tls;
use super::error::ConfigError;
use super::members::is_reconfigured;
use super::sources::ConfiguredValues;
use crate::{ClientTls, Config};
use consensus::NodeId;
use zookeeper_wire::config::Ensemble;

/// Treats a secure port in this server's line like `secureClientPort`.
pub(super) fn enable(
    values: &mut ConfiguredValues,
    me: NodeId,
    ensemble: &Ensemble,
    distributed: bool,
) {
    let Some(server) = ensemble.servers.get(&me) else { return };
    let Some(secure) = &server.secure_client else { return };
    // A reconfig must not keep a server from serving at its other port. Only a running ensemble can
    // take the change back.
    let is_optional = is_reconfigured(values, ensemble) && server.client.is_some();
    if !is_optional || load(values, me, secure.port, distributed.then_some(ensemble)).is_ok() {
        values.imply_secure_port(me.0, secure.port);
    }
}

/// Loads the settings for a secure port that the stored membership has, or that a later one may
/// have. Unusable settings do not prevent startup, and the port then stays closed.
pub(super) fn prepare(values: &ConfiguredValues, config: &mut Config, warnings: &mut Vec<String>) {
    if config.client_tls.is_some() || config.reconfig.is_none() {
        return;
    }

    let port = config.secure_client_address.map_or(0, |address| address.port());
    match load(values, config.me(), port, Some(&config.ensemble)) {
        Ok(tls) => config.client_tls = tls,
        Err(error) => {
            if let Some(address) = config.secure_client_address.take() {
                warnings.push(format!(
                    "the secure client port {address} in this server's server.N line stays closed: \
                     {error}"
                ));
            }
        }
    }
}

/// The settings that `secureClientPort` would enable.
fn load(
    values: &ConfiguredValues,
    me: NodeId,
    port: u16,
    ensemble: Option<&Ensemble>,
) -> Result<Option<ClientTls>, ConfigError> {
    let mut values = values.clone();
    values.imply_secure_port(me.0, port);
    let mut warnings = Vec::new();
    values.check_rejected(ensemble, &mut warnings)?;
    client_tls(&values, &mut warnings)
}
