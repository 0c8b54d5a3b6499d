//! Builds a reconfig request, which changes the membership (Java: `ReconfigCommand`).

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
    pub(super) fn request(self) -> Result<Reconfig, String> {
        let lowercase = |text: Option<String>| text.map(|text| text.to_lowercase());
        let version = |text: &str| {
            i64::from_str_radix(text, 16)
                .map_err(|_| format!("invalid version {text}: expected hexadecimal, as in the version= line of the configuration"))
        };
        let members = match self.file {
            Some(file) => Some(read(file)?),
            None => lowercase(self.members),
        };
        Ok(Reconfig {
            joining: lowercase(self.add),
            leaving: lowercase(self.remove),
            members,
            from_version: self.version.map_or(Ok(-1), version)?,
        })
    }
}

fn read(file: &Path) -> Result<String, String> {
    let wrong = |why: String| format!("{}: {why}", file.display());
    let bytes = cli::text::read(file).map_err(|error| wrong(error.to_string()))?;
    let text = String::from_utf8(bytes).map_err(|_| wrong("not valid UTF-8".to_owned()))?;
    let ensemble: Ensemble = text.parse().map_err(|line: zookeeper_wire::config::BadLine| wrong(line.to_string()))?;
    if ensemble.servers.is_empty() {
        return Err(wrong("no servers found: expected lines such as server.1=HOST:PORT:PORT;CLIENT_PORT".to_owned()));
    }
    Ok(ensemble.to_string())
}

/// Formats the version and the client addresses (Java: `ConfigUtils.getClientConfigStr`).
pub(super) fn for_clients(list: &str) -> String {
    let Ok(ensemble) = list.parse::<Ensemble>() else { return " ".to_owned() };
    let clients = ensemble.servers.values().filter_map(|server| server.client.as_ref().map(ToString::to_string));
    let version = list.lines().find_map(|line| line.strip_prefix("version=")).unwrap_or_default();
    format!("{version} {}", clients.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_need_only_their_own_addresses() {
        let list = "server.1=a:1:2:participant;10.0.0.1:2181\nserver.2=b:1:2:observer\nserver.3=c:1:2;2182\nversion=1f";
        assert_eq!(for_clients(list), "1f 10.0.0.1:2181,0.0.0.0:2182");
        assert_eq!(for_clients(""), " ");
    }

    #[test]
    fn a_list_is_read_whichever_way_it_was_saved() {
        let folder = tempfile::tempdir().expect("create temp dir");
        let file = folder.path().join("servers");
        let text = "server.1=a:1:2;3\r\nserver.2=b:1:2;3\r\n";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let lists = [text.as_bytes().to_vec(), [b"\xef\xbb\xbf", text.as_bytes()].concat(), [&b"\xff\xfe"[..], &wide].concat()]
            .map(|saved| {
                std::fs::write(&file, saved).expect("write config file");
                read(&file).expect("parse config file")
            });
        assert!(lists[0].contains("server.2=b:1:2") && lists.iter().all(|list| *list == lists[0]), "{lists:?}");
    }

    #[test]
    fn versions_are_hexadecimal() {
        let version =
            |text| ReconfigRequest { version: Some(text), ..ReconfigRequest::default() }.request().map(|ask| ask.from_version);
        assert_eq!(
            (version("100000003"), ReconfigRequest::default().request().map(|ask| ask.from_version)),
            (Ok(0x1_0000_0003), Ok(-1))
        );
        assert!(version("zz").is_err());
    }
}
