//! Builds a reconfig request, which changes the membership (Java: `ReconfigCommand`).

use anyhow::{Context, Result, anyhow, bail};
use std::path::Path;
use zookeeper_wire::client::Reconfig;
use zookeeper_wire::config::Ensemble;

/// Comma-separated joining and leaving servers, or the complete new membership.
#[derive(Default)]
pub(super) struct ReconfigRequest<'a> {
    pub(super) add: Option<String>,
    pub(super) remove: Option<String>,
    pub(super) members: Option<String>,
    pub(super) file: Option<&'a Path>,
    /// The expected version of the current configuration, in hex.
    pub(super) version: Option<&'a str>,
}

impl ReconfigRequest<'_> {
    pub(super) fn request(self) -> Result<Reconfig> {
        let lowercase = |text: Option<String>| text.map(|text| text.to_lowercase());
        let members = match self.file {
            Some(file) => Some(read(file).with_context(|| file.display().to_string())?),
            None => lowercase(self.members),
        };
        let from_version = match self.version {
            Some(text) => i64::from_str_radix(text, 16).map_err(|_| {
                anyhow!(
                    "invalid version {text}: expected hexadecimal, as in the version= line of the \
                     configuration"
                )
            })?,
            None => -1,
        };
        Ok(Reconfig {
            joining: lowercase(self.add),
            leaving: lowercase(self.remove),
            members,
            from_version,
        })
    }
}

fn read(file: &Path) -> Result<String> {
    let bytes = cli::text::read(file)?;
    let text = String::from_utf8(bytes).map_err(|_| anyhow!("not valid UTF-8"))?;
    let ensemble: Ensemble =
        text.parse().map_err(|line: zookeeper_wire::config::BadLine| anyhow!("{line}"))?;
    if ensemble.servers.is_empty() {
        bail!("no servers found: expected lines such as server.1=HOST:PORT:PORT;CLIENT_PORT");
    }
    Ok(ensemble.to_string())
}

/// Formats the version and the client addresses (Java: `ConfigUtils.getClientConfigStr`).
pub(super) fn client_config(config: &str) -> String {
    let Ok(ensemble) = config.parse::<Ensemble>() else { return " ".to_owned() };
    let clients = ensemble
        .servers
        .values()
        .filter_map(|server| server.client.as_ref().map(ToString::to_string));
    let version = config.lines().find_map(|line| line.strip_prefix("version=")).unwrap_or_default();
    format!("{version} {}", clients.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_config_lists_only_client_addresses() {
        let config = "server.1=a:1:2:participant;10.0.0.1:2181\nserver.2=b:1:2:observer\n\
             server.3=c:1:2;2182\nversion=1f";
        assert_eq!(client_config(config), "1f 10.0.0.1:2181,0.0.0.0:2182");
        assert_eq!(client_config(""), " ");
    }

    #[test]
    fn config_file_may_have_bom_or_be_utf16() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let file = dir.path().join("servers");
        let text = "server.1=a:1:2;3\r\nserver.2=b:1:2;3\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let configs = [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [&b"\xff\xfe"[..], &utf16].concat(),
        ]
        .map(|saved| {
            std::fs::write(&file, saved).expect("write config file");
            read(&file).expect("parse config file")
        });
        assert!(
            configs[0].contains("server.2=b:1:2")
                && configs.iter().all(|config| *config == configs[0]),
            "{configs:?}"
        );
    }

    #[test]
    fn versions_are_hexadecimal() {
        let version = |text| {
            ReconfigRequest { version: Some(text), ..ReconfigRequest::default() }
                .request()
                .map(|request| request.from_version)
        };
        assert_eq!(version("100000003").unwrap(), 0x1_0000_0003);
        assert_eq!(ReconfigRequest::default().request().unwrap().from_version, -1);
        assert!(version("zz").is_err());
    }
}
