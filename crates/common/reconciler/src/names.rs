//! The DNS names of a StatefulSet's pods.

use crate::SIZE_MAX;
use alloc::format;
use alloc::string::String;

/// Maps ordinals to names, and the hosts of members to ordinals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PodNames {
    stateful_set: String,
    service: String,
}

/// An invalid name of a pod or of its service.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    #[error(
        "invalid service {0:?}: expected a DNS name, such as \
         etcd-headless.default.svc.cluster.local"
    )]
    Service(String),
    #[error("invalid pod name {0:?}: expected a StatefulSet's name and an ordinal, such as etcd-0")]
    Pod(String),
}

impl PodNames {
    /// Splits a pod's name, such as `etcd-2`, and also returns its ordinal.
    pub fn parse(pod: &str, service: &str) -> Result<(PodNames, u8), NameError> {
        let pod = pod.to_ascii_lowercase();
        let service = service.trim_end_matches('.').to_ascii_lowercase();
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        if !service.split('.').all(is_label) {
            return Err(NameError::Service(service));
        }
        let parts = pod
            .rsplit_once('-')
            .and_then(|(stateful_set, ordinal)| Some((stateful_set, ordinal.parse::<u8>().ok()?)));
        match parts.filter(|(stateful_set, ordinal)| {
            is_label(stateful_set) && format!("{stateful_set}-{ordinal}") == pod
        }) {
            Some((stateful_set, ordinal)) => {
                Ok((PodNames { stateful_set: stateful_set.into(), service }, ordinal))
            }
            None => Err(NameError::Pod(pod.clone())),
        }
    }

    pub fn pod(&self, ordinal: u8) -> String {
        format!("{}-{ordinal}", self.stateful_set)
    }

    pub fn host(&self, ordinal: u8) -> String {
        format!("{}.{}", self.pod(ordinal), self.service)
    }

    /// The pod that `host` names, in full or relative to a search domain. Members of other hosts
    /// are left alone.
    pub fn ordinal(&self, host: &str) -> Option<u8> {
        let host = host.trim_end_matches('.').as_bytes();
        // An ordinal below `SIZE_MAX` has one digit.
        let (stateful_set, [b'-', digit, domain @ ..]) =
            host.split_at_checked(self.stateful_set.len())?
        else {
            return None;
        };
        let is_in_service = match domain {
            [] => true,
            [b'.', labels @ ..] => {
                let (start, rest) = self.service.as_bytes().split_at_checked(labels.len())?;
                start.eq_ignore_ascii_case(labels) && matches!(rest, [] | [b'.', ..])
            }
            _ => false,
        };

        let is_pod =
            is_in_service && stateful_set.eq_ignore_ascii_case(self.stateful_set.as_bytes());
        digit.checked_sub(b'0').filter(|&ordinal| is_pod && ordinal < SIZE_MAX)
    }
}
