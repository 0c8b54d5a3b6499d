//! Chooses between the configured membership and the one in the data directory (`reconfigEnabled`).
//!
//! Containers and configuration tools regenerate zoo.cfg from a template and keep only the data directory. With the template's outdated
//! membership, servers could elect a leader that lacks committed transactions. So the later version takes precedence.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::Position;
use zookeeper_wire::config::Ensemble;

/// The memberships to start with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartingMemberships {
    pub active: Ensemble,
    /// Those that may not be committed, in version order.
    pub pending: Vec<Ensemble>,
}

/// The memberships in a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredMemberships {
    /// The active membership, followed by the pending or the previous ones.
    pub all: Vec<Ensemble>,
    /// Whether the others are marked as pending. Quorate 0.1.0 marks none.
    pub has_pending_marks: bool,
}

impl StoredMemberships {
    /// The memberships that may not be committed yet. The history may contain them only in a snapshot, so the log cannot replace them.
    pub fn pending(&self) -> impl Iterator<Item = &Ensemble> {
        let is_pending = |other: &&Ensemble| {
            let active = &self.all[0];
            // The first leader's version for the template affects no quorum, and would override the template's addresses.
            let is_template = Position::from_zxid(other.version).index == 0 && other.configuration() == active.configuration();
            // After a start from a template with reconfig disabled, the others are older, regardless of their versions.
            active.version > 0 || self.has_pending_marks && !is_template
        };
        self.all.iter().skip(1).filter(is_pending)
    }
}

/// `pending` is from the configuration files. An error explains why the server must not start.
pub fn choose(
    configured: &Ensemble,
    pending: Vec<Ensemble>,
    stored: &StoredMemberships,
    warnings: &mut Vec<String>,
) -> Result<StartingMemberships, String> {
    let mut active = match stored.all.first().filter(|stored| stored.version > configured.version) {
        Some(later) => reconcile(configured, later.clone(), warnings)?,
        None => configured.clone(),
    };
    active.resolve_wildcards(stored.all.iter().filter(|stored| !is_relocated(configured, stored)));
    let is_copy = stored.all.first().is_some_and(|stored| is_relocated(configured, stored));
    // All are needed: the newest may never have been logged, while a snapshot contains the one before it.
    let mut pending: Vec<Ensemble> =
        pending.into_iter().chain(stored.pending().cloned()).filter(|pending| pending.version > active.version).collect();
    pending.sort_by_key(|pending| pending.version);
    pending.dedup_by_key(|pending| pending.version);
    for moved in pending.iter_mut().filter(|pending| is_copy && is_relocated(&active, pending)) {
        if moved.configuration() != active.configuration() {
            return Err(unrelated(moved));
        }
        *moved = Ensemble { version: moved.version, ..active.clone() };
    }
    Ok(StartingMemberships { active, pending })
}

fn reconcile(configured: &Ensemble, mut stored: Ensemble, warnings: &mut Vec<String>) -> Result<Ensemble, String> {
    let version = Position::from_zxid(stored.version);
    let is_relocated = is_relocated(configured, &stored);
    // Addresses do not affect quorums. They come from zoo.cfg unless a reconfig may have changed them.
    if configured.configuration() == stored.configuration() && (version.index == 0 || is_relocated) {
        return Ok(Ensemble { version: stored.version, ..configured.clone() });
    }
    stored.resolve_wildcards([configured]);
    let text = stored.to_string().replace('\n', ", ");
    // A copy of a data directory must not connect to the ensemble that it was copied from.
    if is_relocated {
        return Err(unrelated(&stored));
    }
    // No reconfig has removed the unknown voters, so they are new, and start from this template with empty data directories.
    let (voters, known) = (configured.configuration().voters, stored.configuration().voters);
    if version.index == 0 && 2 * voters.iter().filter(|id| !known.contains(id)).count() > voters.len() {
        return Err(format!(
            "zoo.cfg adds servers that form a quorum without the membership in the data directory ({text}), so there could be two leaders. \
             Restore the server lines, and add the servers one at a time with reconfig"
        ));
    }
    let mut expected = Ensemble { version: stored.version, ..configured.clone() };
    expected.resolve_wildcards([&stored]);
    if expected != stored {
        warnings.push(format!(
            "the configured server lines are outdated; using the membership from the data directory: {text}. Change it with reconfig"
        ));
    }
    Ok(stored)
}

fn unrelated(stored: &Ensemble) -> String {
    format!(
        "the data directory has a later membership than zoo.cfg, with other servers and no address in common: {}. To rejoin that ensemble, \
         write its lines into zoo.cfg. To start a separate ensemble from a backup, give every server the same data and add version={:x} \
         beside the server lines in zoo.cfg",
        stored.to_string().replace('\n', ", "),
        Position::new(Position::from_zxid(stored.version).epoch + 1, 0).zxid()
    )
}

/// Whether the memberships have no peer address in common.
pub fn is_relocated(configured: &Ensemble, stored: &Ensemble) -> bool {
    let shared: Vec<_> = configured.servers.iter().filter_map(|(id, server)| Some([server, stored.servers.get(id)?])).collect();
    // A wildcard may stand for any address.
    let real: Vec<_> = shared.iter().filter(|pair| !pair.iter().any(|server| server.is_wildcard())).collect();
    let mut pairs = real.iter().flat_map(|[one, other]| one.addresses.iter().zip(&other.addresses));
    let has_match = pairs.any(|(one, other)| one.host.eq_ignore_ascii_case(&other.host) && one.quorum_port == other.quorum_port);
    shared.is_empty() || !real.is_empty() && !has_match
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const TEMPLATE: &str = "server.1=a:1:2 server.2=b:1:2";

    fn parse(text: &str) -> Ensemble {
        text.replace(' ', "\n").parse().unwrap()
    }

    /// The active and the pending memberships, and the number of warnings.
    fn start(configured: &str, stored: &str) -> Result<(Ensemble, Vec<Ensemble>, usize), String> {
        let mut warnings = Vec::new();
        let all = stored.split("\n\n").map(parse).collect();
        let stored = StoredMemberships { all, has_pending_marks: stored.contains("#pending") };
        let chosen = choose(&parse(configured), Vec::new(), &stored, &mut warnings)?;
        Ok((chosen.active, chosen.pending, warnings.len()))
    }

    #[test]
    fn a_template_cannot_add_a_quorum_of_new_servers() {
        let error = start(&format!("{TEMPLATE} server.3=c:1:2"), "server.1=a:1:2 version=100000000").unwrap_err();
        assert!(error.contains("two leaders"), "{error}");
    }

    #[test]
    fn backup_with_foreign_pending_membership_is_rejected() {
        let stored = "server.1=x:1:2 server.2=y:1:2 version=100000000\n\nserver.1=x:1:2 server.3=z:1:2 version=100000005";
        assert!(start(TEMPLATE, stored).unwrap_err().contains("no address in common"));
    }

    #[test]
    fn a_template_undoes_neither_a_committed_nor_a_pending_reconfig() {
        let (active, pending) = ("server.1=a:1:2 server.2=c:1:2 version=100000003", "server.1=a:1:2 version=100000005");
        assert_eq!(start(TEMPLATE, &format!("{active}\n\n{pending}")), Ok((parse(active), vec![parse(pending)], 1)));
    }

    #[test]
    fn older_membership_does_not_become_pending() {
        assert_eq!(start(TEMPLATE, &format!("{TEMPLATE}\n\nserver.1=a:1:2 version=100000003")), Ok((parse(TEMPLATE), vec![], 0)));
    }

    #[test]
    fn a_reconfig_stays_pending_before_the_first_version_is_active() {
        let pending = "server.1=a:1:2 version=100000003";
        assert_eq!(start(TEMPLATE, &format!("{TEMPLATE}\n\n#pending {pending}")), Ok((parse(TEMPLATE), vec![parse(pending)], 0)));
    }

    #[test]
    fn a_later_reconfig_does_not_displace_an_earlier_one() {
        let (first, second) = (parse("server.1=a:1:2 version=100000003"), parse("server.2=b:1:2 version=100000005"));
        let stored = StoredMemberships { all: vec![parse(TEMPLATE), first.clone(), second.clone()], has_pending_marks: true };
        let chosen = choose(&parse(TEMPLATE), vec![second.clone()], &stored, &mut Vec::new()).unwrap();
        assert_eq!(chosen.pending, [first, second]);
    }

    #[test]
    fn a_pending_membership_of_the_same_servers_moves_with_them() {
        let (old, moved) = ("server.1=x:1:2 server.2=y:1:2", parse(&format!("{TEMPLATE} version=100000003")));
        assert_eq!(start(TEMPLATE, &format!("{old}\n\n#pending {old} version=100000003")), Ok((parse(TEMPLATE), vec![moved], 0)));
    }

    #[test]
    fn servers_may_move_before_the_first_version_is_active() {
        let old = "server.1=x:1:2 server.2=y:1:2";
        assert_eq!(start(TEMPLATE, &format!("{old}\n\n#pending {old} version=100000000")), Ok((parse(TEMPLATE), vec![], 0)));
    }

    #[test]
    fn a_template_provides_the_addresses_that_no_reconfig_has_set() {
        for (stored, version) in [
            ("server.1=a:1:2 server.2=old:1:2", "version=100000000"),
            ("server.1=a:1:2 server.2=0.0.0.0:1:2", "version=100000003"),
            ("server.1=x:1:2 server.2=y:1:2", "version=100000003"),
        ] {
            assert_eq!(start(TEMPLATE, &format!("{stored} {version}")), Ok((parse(&format!("{TEMPLATE} {version}")), vec![], 0)));
        }
    }

    #[test]
    fn a_backup_of_an_unrelated_ensemble_needs_an_explicit_version() {
        let stored = "server.1=x:1:2 server.3=y:1:2 version=100000003";
        assert!(start(TEMPLATE, stored).unwrap_err().contains("add version=200000000"));
        let explicit = format!("{TEMPLATE} version=200000000");
        assert_eq!(start(&explicit, stored), Ok((parse(&explicit), vec![], 0)));
    }
}
