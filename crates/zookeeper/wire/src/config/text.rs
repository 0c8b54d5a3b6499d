//! Parses and formats the configuration text.

use super::{BadLine, Ensemble, Server, ServerError};
use consensus::NodeId;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// An invalid line, or an invalid combination of lines.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EnsembleError {
    #[error("unknown key: expected server.N, group.N, weight.N or version")]
    UnknownKey,
    #[error("duplicate key")]
    DuplicateKey,
    #[error("{0} is not a valid non-negative integer")]
    InvalidNumber(String),
    #[error("{0} is not a valid hexadecimal number")]
    InvalidVersion(String),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(
        "server.{0} is in no group: with groups or weights, each voter must be in exactly one group"
    )]
    NoGroup(u64),
    #[error(
        "server.{0} is in several groups: with groups or weights, each voter must be in exactly \
         one group"
    )]
    SeveralGroups(u64),
}

impl FromStr for Ensemble {
    type Err = BadLine;

    fn from_str(text: &str) -> Result<Ensemble, BadLine> {
        let mut ensemble = Ensemble::default();
        let mut lines = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let result = match line.split_once('=') {
                Some((key, value)) => ensemble
                    .add_line(key.trim(), value.trim())
                    .map_err(|reason| format!("{}: {reason}", key.trim())),
                None => Err(format!("{line}: expected key=value")),
            };
            result.map_err(|reason| BadLine { line: index + 1, reason })?;
            lines.push(line);
        }
        ensemble
            .check()
            .map_err(|reason| BadLine { line: lines.len(), reason: reason.to_string() })?;
        Ok(ensemble)
    }
}

impl Ensemble {
    /// Adds one `key=value` line. The caller prefixes the error with the key.
    pub fn add_line(&mut self, key: &str, value: &str) -> Result<(), EnsembleError> {
        if let Some(id) = key.strip_prefix("server.") {
            let id = number(id)?;
            let server = Server::parse(value)?;
            if self.servers.insert(NodeId(id), server).is_some() {
                return Err(EnsembleError::DuplicateKey);
            }
        } else if let Some(group) = key.strip_prefix("group.") {
            let members = value
                .split(':')
                .map(|id| number(id.trim()).map(NodeId))
                .collect::<Result<_, _>>()?;
            if self.groups.insert(number(group)?, members).is_some() {
                return Err(EnsembleError::DuplicateKey);
            }
        } else if let Some(id) = key.strip_prefix("weight.") {
            if self.weights.insert(NodeId(number(id)?), number(value)?).is_some() {
                return Err(EnsembleError::DuplicateKey);
            }
        } else if key == "version" {
            let version = u64::from_str_radix(value, 16)
                .ok()
                .filter(|&version| i64::try_from(version).is_ok());
            self.version =
                version.ok_or_else(|| EnsembleError::InvalidVersion(value.to_owned()))?;
        } else {
            return Err(EnsembleError::UnknownKey);
        }
        Ok(())
    }

    /// Validates the whole configuration: with hierarchical quorums, each voter must be in exactly
    /// one group (Java: `QuorumHierarchical.parse`).
    pub fn check(&self) -> Result<(), EnsembleError> {
        if !self.is_hierarchical() {
            return Ok(());
        }

        let mut group_counts = BTreeMap::new();
        for member in self.groups.values().flatten() {
            *group_counts.entry(member).or_insert(0_usize) += 1;
        }

        for (id, _) in self.servers.iter().filter(|(_, server)| !server.observer) {
            match group_counts.get(id).copied().unwrap_or(0) {
                0 => return Err(EnsembleError::NoGroup(id.0)),
                1 => {}
                _ => return Err(EnsembleError::SeveralGroups(id.0)),
            }
        }
        Ok(())
    }
}

fn number(text: &str) -> Result<u64, EnsembleError> {
    let number = text.parse().ok().filter(|&number| i64::try_from(number).is_ok());
    number.ok_or_else(|| EnsembleError::InvalidNumber(text.to_owned()))
}

/// Matches Java's format, sorted by id.
impl fmt::Display for Ensemble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, server) in &self.servers {
            writeln!(f, "server.{}={server}", id.0)?;
        }
        for (group, members) in &self.groups {
            let members: Vec<String> = members.iter().map(|member| member.0.to_string()).collect();
            writeln!(f, "group.{group}={}", members.join(":"))?;
        }
        for (id, weight) in &self.weights {
            writeln!(f, "weight.{}={weight}", id.0)?;
        }
        write!(f, "version={:x}", self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JAVA: &str = "server.1=127.0.0.1:2888:3888:participant;127.0.0.1:2181\n\
                        server.2=[::1]:2888:3888:participant\n\
                        server.3=c:2888:3888:participant;0.0.0.0:2181;[::1]:2281\n\
                        server.4=d:2888:3888:participant;;0.0.0.0:2281\n\
                        server.7=10.0.0.1:1:2|10.0.0.2:1:2:observer;0.0.0.0:2181\n\
                        version=100000003";

    #[test]
    fn config_round_trips() {
        let ensemble: Ensemble = JAVA.parse().unwrap();
        assert_eq!(ensemble.version, 0x1_0000_0003);
        assert_eq!(ensemble.configuration().voters.len(), 4);
        assert_eq!(ensemble.configuration().learners.first(), Some(&NodeId(7)));
        assert_eq!(ensemble.to_string(), JAVA);
    }

    #[test]
    fn groups_and_weights_round_trip() {
        let text = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\ngroup.1=1:2\nweight.1=3\n\
             version=0";
        let ensemble: Ensemble = text.parse().unwrap();
        let hierarchy = ensemble.configuration().hierarchy.unwrap();
        assert_eq!((hierarchy.groups[&NodeId(2)], hierarchy.weights[&NodeId(1)]), (1, 3));
        assert_eq!(ensemble.to_string(), text);
        let error = text.replace("group.1=1:2", "group.1=1").parse::<Ensemble>().unwrap_err();
        assert!(error.to_string().contains("server.2 is in no group"), "{error}");
    }

    #[test]
    fn error_identifies_invalid_line() {
        for (text, reason) in [
            ("version=0\nserver.1=a:1", "line 2: server.1: a:1: expected host:port:port"),
            ("server.x=a:1:2", "line 1: server.x: x is not a valid non-negative integer"),
            ("server.1=a:1:2\nserver.1=a:1:2", "line 2: server.1: duplicate key"),
            ("server.1=a:1:1", "line 1: server.1: a:1:1: the quorum port and the election port"),
            ("server.1=a:1:70000", "line 1: server.1: invalid port 70000"),
            (
                "server.1=a:1:2:voter",
                "line 1: server.1: invalid role voter: expected participant or observer",
            ),
            ("server.1=a:1:2;3;4;5", "line 1: server.1: a:1:2;3;4;5: expected at most two ';'"),
            ("server.1=a:1:2;;tls", "line 1: server.1: invalid port tls"),
            ("tickTime=3", "line 1: tickTime: unknown key: expected server.N"),
            ("version=zz", "line 1: version: zz"),
        ] {
            let message = text.parse::<Ensemble>().unwrap_err().to_string();
            assert!(message.starts_with(reason), "{message}");
        }
    }

    #[test]
    fn line_order_is_insignificant() {
        let reversed: Vec<&str> = JAVA.lines().rev().collect();
        assert_eq!(reversed.join("\n").parse::<Ensemble>(), JAVA.parse());
    }
}
