//! This server's space by path and load by client, for `quorate zk top` and the verdict.
//!
//! Results are computed for all nodes on other threads, and limited to what the caller may see when
//! they are sent.

use crate::config::Config;
use consensus::{Instant, StateMachine};
use health::{Lockout, Share};
use usage::{
    DataVersion, KeySyntax, Query, Sampled, SampledRequest, Space, SpaceScan, Usage, VIRTUAL_NODE,
};
use znodes::{ErrorCode, Id, Tree};
use zookeeper_member::{DigestAlgorithm, LoadObserver, Traffic, TrafficKind, operation_name};
use zookeeper_wire::opcode;
use zookeeper_wire::snapshot_nodes::{RESTORE, SAVE};

/// Number of nodes that a scan measures between pauses.
const STEP_NODES: usize = 4096;

pub(crate) struct ServerUsage {
    usage: Usage,
    digest_algorithm: DigestAlgorithm,
}

impl ServerUsage {
    pub(crate) fn new(digest_algorithm: DigestAlgorithm) -> ServerUsage {
        ServerUsage { usage: Usage::new(KeySyntax::Paths, None), digest_algorithm }
    }

    /// Responds with JSON. Fails with `NoAuth` unless the caller is an administrator who may list
    /// the path and its ancestors, and with `BadArguments` for an invalid path.
    pub(crate) fn respond(
        &self,
        config: &Config,
        tree: &Tree,
        now: Instant,
        query: &Query,
        ids: &[Id],
    ) -> Result<String, ErrorCode> {
        let path = str::from_utf8(&query.prefix)
            .ok()
            .filter(|path| path.is_empty() || path.starts_with('/'));
        let path = path
            .map(|path| path.strip_suffix('/').unwrap_or(path))
            .filter(|path| !path.ends_with('/'))
            .ok_or(ErrorCode::BadArguments)?;

        let child = format!("{path}/*");
        if !tree.may_see_usage(ids) || tree.visible_length(child.as_bytes(), 0, ids) < child.len() {
            return Err(ErrorCode::NoAuth);
        }

        // Every prefix starts with `path` and a slash. Checking a deep path again for each would
        // stall the replica.
        let visible = |prefix: &[u8]| tree.visible_length(prefix, path.len() + 1, ids);
        let names_clients = !config.superuser_only.client_names || ids.iter().any(Id::is_superuser);
        let (response, scan) =
            self.usage.respond(now, query, version(tree), &visible, names_clients);
        start(scan, tree, path);
        Ok(response)
    }

    /// Serves getData for a path that is not in the tree. Fails with `NoNode` unless the path names
    /// a report.
    pub(crate) fn read_report(
        &self,
        config: &Config,
        tree: &Tree,
        now: Instant,
        path: &str,
        ids: &[Id],
    ) -> Result<Vec<u8>, ErrorCode> {
        let query = Query::parse(path.strip_prefix(VIRTUAL_NODE).ok_or(ErrorCode::NoNode)?)
            .map_err(|_| ErrorCode::BadArguments)?;
        self.respond(config, tree, now, &query, ids).map(String::into_bytes)
    }

    /// The name of an identity for the log, without a password's hash.
    pub(crate) fn user_name<'a>(&self, id: &'a Id) -> Option<&'a str> {
        match id.scheme.as_str() {
            "digest" if !self.digest_algorithm.reveals_credentials(&id.id) => {
                id.id.split(':').next()
            }
            "sasl" | "x509" => Some(&id.id),
            _ => None,
        }
    }

    /// See [`Usage::anonymize`].
    pub(crate) fn anonymize(&self, lockouts: Vec<Lockout>) -> Vec<Lockout> {
        self.usage.anonymize(lockouts)
    }

    pub(crate) fn noisy_client(&self, now: Instant) -> Option<Share> {
        self.usage.noisy_client(now).map(|client| client.anonymous())
    }

    pub(crate) fn huge_prefix(&self, tree: &Tree, now: Instant) -> Option<Share> {
        let (prefix, scan) = self.usage.huge_prefix(now, version(tree));
        start(scan, tree, "/");
        prefix.map(|prefix| prefix.anonymous())
    }

    #[cold]
    fn record(&self, sampled: Sampled, traffic: &Traffic<'_>) {
        let (op, key) = traffic.kind.op_and_path();
        if op == opcode::PING
            || [VIRTUAL_NODE, SAVE, RESTORE].iter().any(|node| key.starts_with(node.as_bytes()))
        {
            return;
        }
        let user = traffic.ids.iter().find_map(|id| self.user_name(id));
        let request = SampledRequest {
            client: Some(traffic.client),
            user: user.unwrap_or_default().as_bytes(),
            operation: operation_name(op),
            key,
            is_continuation: matches!(traffic.kind, TrafficKind::DelayedReply { .. }),
        };
        self.usage.record(sampled, &request);
    }
}

impl LoadObserver for ServerUsage {
    fn observe(&self, now: Instant, traffic: &Traffic<'_>) {
        if let Some(sampled) = usage::sample(now, traffic.bytes) {
            self.record(sampled, traffic);
        }
    }
}

fn version(tree: &Tree) -> DataVersion {
    DataVersion { position: tree.applied().zxid(), bytes: tree.approximate_data_size() }
}

fn start(scan: Option<SpaceScan>, tree: &Tree, path: &str) {
    let Some(mut scan) = scan else { return };
    let mut cursor = tree.space_cursor(path);
    let mut step = move |add: &mut dyn FnMut(&[u8], Space)| {
        cursor.step(STEP_NODES, &mut |path, bytes| {
            add(path.as_bytes(), Space::of_revision(bytes, true))
        })
    };
    // If no thread is available, the scan is dropped, and the next query tries again.
    let _ = std::thread::Builder::new().name("top-space".to_owned()).spawn(move || {
        while let Some((rest, pause)) = scan.step(&mut step) {
            scan = rest;
            std::thread::yield_now();
            std::thread::sleep(pause);
        }
    });
}
