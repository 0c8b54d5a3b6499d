//! Disks, quotas, alarms, certificates, clients, versions and usage.

use super::availability::STALLED_SYNC_US;
use super::{Judgement, group_by, latency, percent, period, plural, reports};
use crate::Severity::{Critical, Notice, Warning};
use crate::{
    DiskSpace, Kind, Member, MemberFacts, Product, ReloadFailure, Severity, Share, SyncFacts,
};
use cli::units::size;

/// Median sync duration of a slow disk, and the number of syncs that make the median meaningful.
const SLOW_SYNC_US: u64 = 100_000;
const SYNCS_MIN: u64 = 3;
/// Duration from which a single sync indicates a slow disk. etcd and ZooKeeper log such a sync.
const LONG_SYNC_US: u64 = 1_000_000;
/// Total duration of recent stalls that indicates a slow disk, even if most syncs are fast.
const STALLS_US: u64 = 2_000_000;
const QUOTA_LOW_PERCENT: u128 = 80;
/// A disk is low below both of these limits.
const DISK_LOW_PERCENT: u128 = 10;
const DISK_LOW_BYTES: u64 = 2_000_000_000;
/// Free space that no longer suffices for another log segment.
const DISK_FULL_BYTES: u64 = 64 << 20;
/// Maximum ratio of the disk space that a keyspace takes, with its log, to its size.
const DISK_TO_DATA_RATIO_MAX: u64 = 8;
const CERTIFICATE_WARNING_SECONDS: i64 = 14 * 24 * 3600;

impl Judgement<'_> {
    pub(super) fn check_resources(&mut self) {
        // Go etcd reports no disk.
        let has_quorate_leader = reports(self.cluster)
            .any(|(member, facts)| Some(&*member.id) == self.leader && facts.disk.is_some());
        for (member, facts) in reports(self.cluster) {
            let name = self.name(member);
            let space = space_problem(&name, self.cluster.product, facts, has_quorate_leader);
            let disk = [facts.sync.and_then(|sync| sync_problem(&name, sync)), space];
            let others =
                integrity_problems(&name, facts).into_iter().chain(client_problems(&name, facts));
            for (kind, severity, text) in disk.into_iter().chain(others).flatten() {
                self.report(kind, severity, &[member], text);
            }
        }
        self.check_alarms_and_size();
        self.check_path_quotas();
        self.check_certificates();
        self.check_usage();
        self.check_versions();
    }

    fn check_alarms_and_size(&mut self) {
        let cluster = self.cluster;
        // Alarms are replicated, so a member that is behind may still report a disarmed one.
        let latest = reports(cluster).map(|(_, facts)| facts.applied).max();
        let alarmed = |name: &str| {
            let alarms = reports(cluster)
                .filter(|(_, facts)| Some(facts.applied) == latest)
                .flat_map(|(_, facts)| &facts.alarms);
            let ids: Vec<_> =
                alarms.filter(|alarm| alarm.alarm == name).map(|alarm| &alarm.member).collect();
            (!ids.is_empty()).then(|| {
                cluster
                    .members
                    .iter()
                    .filter(|member| ids.contains(&&member.id))
                    .collect::<Vec<_>>()
            })
        };
        if let Some(members) = alarmed("CORRUPT") {
            let subject =
                if members.is_empty() { "a member".to_owned() } else { self.names(&members) };
            self.report(
                Kind::Corruption,
                Critical,
                &members,
                format!("the CORRUPT alarm is active: the data of {subject} differs"),
            );
        }
        let sizes = reports(cluster).filter_map(|(member, facts)| {
            let used = facts.size_bytes?;
            let quota = facts.quota_bytes?;
            let percent = percent(used, quota);
            Some((
                percent,
                member,
                format!(
                    "{} uses {} of its quota of {} ({percent}%)",
                    self.name(member),
                    size(used),
                    size(quota)
                ),
            ))
        });
        let full = alarmed("NOSPACE");
        let fullest = sizes.max_by_key(|(percent, member, _)| {
            (full.iter().flatten().any(|other| other.id == member.id), *percent)
        });
        match (full, fullest) {
            (Some(members), _) if reports(cluster).any(|(_, facts)| facts.is_disk_full) => {
                let text =
                    "the NOSPACE alarm rejects writes until a majority of the disks has room"
                        .to_owned();
                self.report(Kind::DiskFull, Critical, &members, text);
            }
            (Some(members), fullest) => {
                let usage = fullest
                    .map_or_else(|| "a quota or a disk was full".to_owned(), |(.., text)| text);
                self.report(
                    Kind::QuotaFull,
                    Critical,
                    &members,
                    format!("the NOSPACE alarm rejects writes; {usage}"),
                );
            }
            (None, Some((QUOTA_LOW_PERCENT.., member, text))) => {
                self.report(Kind::QuotaLow, Warning, &[member], text)
            }
            (None, _) => {}
        }
    }

    /// ZooKeeper's quotas limit subtrees, so they are less severe than etcd's.
    fn check_path_quotas(&mut self) {
        // Only the leader knows that a quota has just rejected a write.
        let best = reports(self.cluster).max_by_key(|(member, facts)| {
            (facts.sync.is_some(), self.leader == Some(&member.id), facts.applied)
        });
        let Some((_, facts)) = best else {
            return;
        };
        if facts.hard_quotas_reached > 0 {
            let text = format!(
                "a full hard quota rejects writes in {}",
                plural(facts.hard_quotas_reached, "subtree")
            );
            self.report(Kind::QuotaFull, Warning, &[], text);
        }
        if facts.soft_quotas_exceeded > 0 {
            let text = format!(
                "a quota that is not enforced is exceeded in {}",
                plural(facts.soft_quotas_exceeded, "subtree")
            );
            self.report(Kind::QuotaLow, Warning, &[], text);
        }
    }

    fn check_certificates(&mut self) {
        let mut findings = Vec::new();
        for (member, facts) in reports(self.cluster) {
            for certificate in &facts.certificates {
                let left =
                    certificate.expires_unix_seconds.saturating_sub(self.cluster.unix_seconds);
                let outcome = match left {
                    ..0 => (
                        Kind::CertificateExpired,
                        Critical,
                        format!("expired {} ago", period(left.unsigned_abs())),
                    ),
                    0..CERTIFICATE_WARNING_SECONDS => (
                        Kind::CertificateExpiring,
                        Warning,
                        format!("expires in {}", period(left.unsigned_abs())),
                    ),
                    _ => continue,
                };
                findings.push(((outcome, &certificate.port, certificate.is_ca), member));
            }
        }
        for (((kind, severity, when), port, is_ca), members) in group_by(findings.into_iter()) {
            let ca = if is_ca { "CA " } else { "" };
            let text = format!(
                "the {ca}certificate for the {port} port of {} {when}",
                self.names(&members)
            );
            self.report(kind, severity, &members, text);
        }
    }

    fn check_usage(&mut self) {
        let cluster = self.cluster;
        let subject = |noun, share: &Share| {
            share
                .name
                .as_ref()
                .map_or_else(|| format!("one {noun}"), |name| format!("{noun} {name}"))
        };
        let prefixes = reports(cluster).filter_map(|(_, facts)| facts.largest_prefix.as_ref());
        if let Some(share) = prefixes.max_by_key(|share| (share.name.is_some(), share.amount)) {
            let prefix = subject("prefix", share);
            let percent = percent(share.amount, share.total);
            let mut text =
                format!("{prefix} takes {percent}% of the space ({})", size(share.amount));
            if share.history_bytes > share.amount / 2 {
                text += &format!(
                    "; {} of that is history, which only a compaction frees",
                    size(share.history_bytes)
                );
            }
            self.report(Kind::HugePrefix, Notice, &[], text);
        }
        for (member, share) in reports(cluster)
            .filter_map(|(member, facts)| Some((member, facts.busiest_client.as_ref()?)))
        {
            let client = subject("client", share);
            let percent = percent(share.amount, share.total);
            let text = if share.is_bytes {
                format!(
                    "{client} causes {percent}% of the client traffic of {} ({} per second)",
                    self.name(member),
                    size(share.amount)
                )
            } else {
                format!(
                    "{client} sends {percent}% of the requests to {} ({} per second)",
                    self.name(member),
                    share.amount
                )
            };
            self.report(Kind::NoisyClient, Notice, &[member], text);
        }
    }

    fn check_versions(&mut self) {
        let versions = group_by(
            self.cluster
                .members
                .iter()
                .filter_map(|member| Some((member.version.as_ref()?, member))),
        );
        if versions.len() > 1 {
            let describe = |(version, members): &(&String, Vec<&Member>)| {
                format!("{version} on {}", self.names(members))
            };
            let text = format!(
                "mixed versions: {}",
                versions.iter().map(describe).collect::<Vec<_>>().join("; ")
            );
            self.report(Kind::MixedVersions, Notice, &[], text);
        }
    }
}

type Finding = Option<(Kind, Severity, String)>;

fn sync_problem(name: &str, sync: SyncFacts) -> Finding {
    let pending = format!("an fsync has not returned for {}", latency(sync.pending_us));
    let detail = if sync.pending_us >= STALLED_SYNC_US {
        return Some((Kind::DiskStalled, Warning, format!("stalled disk on {name}: {pending}")));
    } else if sync.median_us >= if sync.count >= SYNCS_MIN { SLOW_SYNC_US } else { LONG_SYNC_US } {
        format!("fsync takes {}", latency(sync.median_us))
    } else if sync.pending_us >= LONG_SYNC_US {
        pending
    } else if sync.stalled_us >= STALLS_US || sync.max_us >= LONG_SYNC_US {
        format!("fsync took up to {}", latency(sync.max_us))
    } else {
        return None;
    };
    Some((Kind::SlowDisk, Warning, format!("slow disk on {name}: {detail}")))
}

fn space_problem(
    name: &str,
    product: Product,
    facts: &MemberFacts,
    has_quorate_leader: bool,
) -> Finding {
    let DiskSpace { free_bytes, total_bytes } = facts.disk?;
    let (kind, severity) = match (free_bytes, percent(free_bytes, total_bytes)) {
        _ if facts.is_disk_full => (Kind::DiskFull, Critical),
        (..DISK_FULL_BYTES, ..DISK_LOW_PERCENT) => (Kind::DiskFull, Critical),
        _ if facts.is_disk_low => (Kind::DiskLow, Warning),
        (..DISK_LOW_BYTES, ..DISK_LOW_PERCENT) => (Kind::DiskLow, Warning),
        _ => return None,
    };
    let effect =
        if facts.is_suspended { ", so it takes no entries and serves no clients" } else { "" };
    let is_main_user = |bytes: &u64| {
        bytes.saturating_mul(DISK_TO_DATA_RATIO_MAX) >= total_bytes.saturating_sub(free_bytes)
    };
    let remedy = match (product, facts.size_bytes.filter(is_main_user)) {
        (Product::Etcd, Some(bytes)) if facts.is_suspended && !has_quorate_leader => format!(
            "keys and their history take {}: enlarge the disk, or compact the history and then \
             replace the member",
            size(bytes)
        ),
        (Product::Etcd, Some(bytes)) => {
            format!(
                "keys and their history take {}: compact the history, or enlarge the disk",
                size(bytes)
            )
        }
        (Product::Etcd, None) => {
            "other files take most of it: delete some, or enlarge the disk".to_owned()
        }
        (Product::ZooKeeper, _) => {
            "purge old logs with zkCleanup.sh, delete other files, or enlarge the disk".to_owned()
        }
    };
    Some((
        kind,
        severity,
        format!(
            "the disk of {name} has only {} of {} free{effect}; {remedy}",
            size(free_bytes),
            size(total_bytes)
        ),
    ))
}

fn integrity_problems(name: &str, facts: &MemberFacts) -> [Finding; 5] {
    let repairs = plural(facts.recent_repairs, "storage repair");
    let diverged = format!(
        "{name} has stopped serving, because it has committed writes that the leader lacks"
    );
    [
        facts.has_diverged.then_some((Kind::HistoryDiverged, Critical, diverged)),
        facts.has_digest_mismatch.then(|| {
            (Kind::Corruption, Critical, format!("digest mismatch: the data of {name} differs"))
        }),
        facts.is_repairing.then(|| {
            (Kind::StorageRepairing, Warning, format!("{name} is repairing its corrupt storage"))
        }),
        facts.is_scrub_failing.then(|| {
            (Kind::ScrubFailing, Warning, format!("the scrub cannot verify the files of {name}"))
        }),
        (facts.recent_repairs > 0).then(|| {
            (Kind::StorageRepaired, Notice, format!("{name} needed {repairs} in the last 24 hours"))
        }),
    ]
}

fn client_problems(name: &str, facts: &MemberFacts) -> Vec<Finding> {
    let at_limit = format!(
        "{name} rejects new clients, because it is at its limit on connections or open files"
    );
    let stalled = format!(
        "{} of {name} stopped reading watch events; its log has the addresses",
        plural(facts.stalled_watchers, "client")
    );
    let reloads = facts.reload_failures.iter().map(|ReloadFailure { port, files }| {
        let text = format!(
            "{name} cannot reload the {files} of its {port} port, and still uses the previous \
             contents"
        );
        Some((Kind::TlsReloadFailed, Warning, text))
    });
    let unbound = facts.unbound_ports.iter().map(|port| {
        Some((
            Kind::PortUnbound,
            Warning,
            format!("{name} cannot bind its {port} port at the address in the membership"),
        ))
    });
    let at_limit =
        facts.is_at_connection_limit.then_some((Kind::ConnectionLimit, Warning, at_limit));
    let denied = facts.has_denied_compaction.then(|| {
        (
            Kind::CompactionDenied,
            Warning,
            format!(
                "{name} has denied a compaction to a user without the root role, so the history \
                 grows"
            ),
        )
    });
    reloads
        .chain(unbound)
        .chain([
            at_limit,
            denied,
            (facts.stalled_watchers > 0).then_some((Kind::StalledWatcher, Notice, stalled)),
        ])
        .collect()
}
