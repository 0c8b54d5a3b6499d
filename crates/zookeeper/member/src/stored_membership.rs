//! Chooses between the configured membership and the one in the data directory (`reconfigEnabled`).
//!
//! Containers and configuration tools regenerate zoo.cfg from a template and keep only the data
//! directory. With the template's outdated membership, servers could elect a leader that lacks
//! committed transactions. So the later version takes precedence.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::{NodeId, Position};
use core::fmt;
use zookeeper_wire::config::{Ensemble, Server};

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
    /// The memberships that may not be committed yet. The history may contain them only in a
    /// snapshot, so the log cannot replace them.
    pub fn pending(&self) -> impl Iterator<Item = &Ensemble> {
        let is_pending = |other: &&Ensemble| {
            let active = &self.all[0];
            // The first leader's version for the template affects no quorum, and would override the
            // template's addresses.
            let is_template = Position::from_zxid(other.version).index == 0
                && other.configuration() == active.configuration();
            // After a start from a template with reconfig disabled, the others are older,
            // regardless of their versions.
            active.version > 0 || self.has_pending_marks && !is_template
        };
        self.all.iter().skip(1).filter(is_pending)
    }

    /// Whether `template` replaces the stored membership, as in Java. Its new servers would
    /// otherwise elect an empty leader. This is safe if each stored server is in every quorum: it
    /// has all committed writes, and the others cannot commit more.
    pub fn is_outgrown_by(&self, template: &Ensemble) -> bool {
        let [stored] = self.all.as_slice() else { return false };
        let voters = template.configuration().voters;
        let known = stored.configuration();
        template.version == 0
            && Position::from_zxid(stored.version).index == 0
            && adds_quorum(template, stored)
            && stored
                .servers
                .keys()
                .all(|id| voters.contains(id) && !known.is_quorum(|other| other != *id))
    }
}

/// A conflict between zoo.cfg and the membership in the data directory, with which the server must
/// not start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembershipConflict {
    /// The servers that zoo.cfg adds could elect a second leader.
    AddsQuorum { stored: Box<Ensemble> },
    /// zoo.cfg moves the ensemble, but omits a stored server.
    MissingAddress { id: NodeId, stored: Box<Ensemble> },
}

impl fmt::Display for MembershipConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MembershipConflict::AddsQuorum { stored } => write!(
                f,
                "zoo.cfg adds servers that form a quorum without the membership in the data \
                 directory, so there could be two leaders. Restore the server lines, and add the \
                 servers one at a time with reconfig. {}",
                describe(stored)
            ),
            MembershipConflict::MissingAddress { id, stored } => {
                write!(
                    f,
                    "zoo.cfg changes every address, but has none for server {id}: add its line. {}",
                    describe(stored)
                )
            }
        }
    }
}

impl core::error::Error for MembershipConflict {}

/// Chooses the memberships to start with. `pending` is from the configuration files.
pub fn choose(
    configured: &Ensemble,
    pending: Vec<Ensemble>,
    stored: &StoredMemberships,
    warnings: &mut Vec<String>,
) -> Result<StartingMemberships, MembershipConflict> {
    let mut active =
        match stored.all.first().filter(|later| {
            later.version > configured.version && !stored.is_outgrown_by(configured)
        }) {
            Some(later) => reconcile(configured, later.clone(), warnings)?,
            None => configured.clone(),
        };
    active.resolve_wildcards(stored.all.iter().filter(|stored| !is_relocated(configured, stored)));

    let has_moved = stored.all.first().is_some_and(|stored| is_relocated(configured, stored));
    // All are needed: the newest may never have been logged, while a snapshot contains the one
    // before it.
    let mut pending: Vec<Ensemble> = pending
        .into_iter()
        .chain(stored.pending().cloned())
        .filter(|pending| pending.version > active.version)
        .collect();
    pending.sort_by_key(|pending| pending.version);
    pending.dedup_by_key(|pending| pending.version);

    for moved in pending.iter_mut().filter(|pending| has_moved && is_relocated(&active, pending)) {
        relocate(moved, configured)?;
    }
    Ok(StartingMemberships { active, pending })
}

fn reconcile(
    configured: &Ensemble,
    mut stored: Ensemble,
    warnings: &mut Vec<String>,
) -> Result<Ensemble, MembershipConflict> {
    let mut expected = Ensemble { version: stored.version, ..configured.clone() };

    // Before the first reconfig, zoo.cfg cannot be outdated: an operator has changed it.
    if Position::from_zxid(stored.version).index == 0 {
        if configured.configuration() == stored.configuration() {
            return Ok(expected);
        }
        if adds_quorum(configured, &stored) {
            return Err(MembershipConflict::AddsQuorum { stored: Box::new(stored) });
        }
    }

    if is_relocated(configured, &stored) {
        relocate(&mut stored, configured)?;
    }
    stored.resolve_wildcards([configured]);
    expected.resolve_wildcards([&stored]);
    if expected != stored {
        warnings.push(format!(
            "the configured server lines are outdated; using the membership from the data \
             directory. Change it with reconfig. {}",
            describe(&stored)
        ));
    }
    Ok(stored)
}

fn adds_quorum(configured: &Ensemble, stored: &Ensemble) -> bool {
    let voters = configured.configuration().voters;
    let known = stored.configuration().voters;
    2 * voters.iter().filter(|id| !known.contains(id)).count() > voters.len()
}

/// Gives each server its configured addresses. At an old one, a copy of the data would find the
/// ensemble that it was copied from.
fn relocate(stored: &mut Ensemble, configured: &Ensemble) -> Result<(), MembershipConflict> {
    if let Some(&id) = stored.servers.keys().find(|id| !configured.servers.contains_key(id)) {
        return Err(MembershipConflict::MissingAddress { id, stored: Box::new(stored.clone()) });
    }
    for (id, server) in &mut stored.servers {
        *server = Server { observer: server.observer, ..configured.servers[id].clone() };
    }
    Ok(())
}

fn describe(stored: &Ensemble) -> String {
    format!(
        "The data directory has {}. To start a separate ensemble on this data instead, add \
         version={:x} beside the server lines on each of its servers. Add it on the omitted \
         servers too, or they adopt that membership and its data",
        stored.to_string().replace('\n', ", "),
        Position::new(Position::from_zxid(stored.version).epoch + 1, 0).zxid()
    )
}

/// Whether the memberships have no peer address in common.
pub fn is_relocated(configured: &Ensemble, stored: &Ensemble) -> bool {
    let shared: Vec<_> = configured
        .servers
        .iter()
        .filter_map(|(id, server)| Some([server, stored.servers.get(id)?]))
        .collect();
    // A wildcard may stand for any address.
    let real: Vec<_> =
        shared.iter().filter(|pair| !pair.iter().any(|server| server.is_wildcard())).collect();
    let mut pairs = real.iter().flat_map(|[one, other]| one.addresses.iter().zip(&other.addresses));
    let has_match = pairs.any(|(one, other)| {
        one.host.eq_ignore_ascii_case(&other.host) && one.quorum_port == other.quorum_port
    });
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
    fn start(
        configured: &str,
        stored: &str,
    ) -> Result<(Ensemble, Vec<Ensemble>, usize), MembershipConflict> {
        let mut warnings = Vec::new();
        let all = stored.split("\n\n").map(parse).collect();
        let stored = StoredMemberships { all, has_pending_marks: stored.contains("#pending") };
        let chosen = choose(&parse(configured), Vec::new(), &stored, &mut warnings)?;
        Ok((chosen.active, chosen.pending, warnings.len()))
    }

    #[test]
    fn a_template_adds_a_quorum_only_to_servers_that_have_every_write() {
        let lines =
            |ids: &str| ids.chars().map(|id| format!("server.{id}=z{id}:1:2 ")).collect::<String>();
        let grow = |stored: &str, template: &str| {
            start(&lines(template), &format!("{}version=100000000", lines(stored)))
        };
        for (stored, template) in [("1", "123"), ("12", "12345")] {
            assert_eq!(grow(stored, template), Ok((parse(&lines(template)), vec![], 0)));
        }
        for (stored, template) in [("123", "1234567"), ("12", "134")] {
            assert!(
                grow(stored, template).unwrap_err().to_string().contains("two leaders"),
                "{stored} to {template}"
            );
        }

        let reconfigured = format!("{}version=100000003", lines("1"));
        assert_eq!(start(&lines("123"), &reconfigured), Ok((parse(&reconfigured), vec![], 1)));
        assert!(
            start(&lines("123"), &format!("{}version=100000000\n\n{reconfigured}", lines("1")))
                .is_err()
        );
    }

    #[test]
    fn backup_with_foreign_pending_membership_is_rejected() {
        let stored = "server.1=x:1:2 server.2=y:1:2 version=100000000\n\nserver.1=x:1:2 server.3=z:1:2 \
             version=100000005";
        assert!(start(TEMPLATE, stored).unwrap_err().to_string().contains("none for server 3"));
    }

    #[test]
    fn a_template_undoes_neither_a_committed_nor_a_pending_reconfig() {
        let active = "server.1=a:1:2 server.2=c:1:2 version=100000003";
        let pending = "server.1=a:1:2 version=100000005";
        assert_eq!(
            start(TEMPLATE, &format!("{active}\n\n{pending}")),
            Ok((parse(active), vec![parse(pending)], 1))
        );
    }

    #[test]
    fn older_membership_does_not_become_pending() {
        assert_eq!(
            start(TEMPLATE, &format!("{TEMPLATE}\n\nserver.1=a:1:2 version=100000003")),
            Ok((parse(TEMPLATE), vec![], 0))
        );
    }

    #[test]
    fn a_reconfig_stays_pending_before_the_first_version_is_active() {
        let pending = "server.1=a:1:2 version=100000003";
        assert_eq!(
            start(TEMPLATE, &format!("{TEMPLATE}\n\n#pending {pending}")),
            Ok((parse(TEMPLATE), vec![parse(pending)], 0))
        );
    }

    #[test]
    fn a_later_reconfig_does_not_displace_an_earlier_one() {
        let first = parse("server.1=a:1:2 version=100000003");
        let second = parse("server.2=b:1:2 version=100000005");
        let stored = StoredMemberships {
            all: vec![parse(TEMPLATE), first.clone(), second.clone()],
            has_pending_marks: true,
        };
        let chosen =
            choose(&parse(TEMPLATE), vec![second.clone()], &stored, &mut Vec::new()).unwrap();
        assert_eq!(chosen.pending, [first, second]);
    }

    #[test]
    fn a_pending_membership_of_the_same_servers_moves_with_them() {
        let old = "server.1=x:1:2 server.2=y:1:2";
        let moved = parse(&format!("{TEMPLATE} version=100000003"));
        assert_eq!(
            start(TEMPLATE, &format!("{old}\n\n#pending {old} version=100000003")),
            Ok((parse(TEMPLATE), vec![moved], 0))
        );
    }

    #[test]
    fn servers_may_move_before_the_first_version_is_active() {
        let old = "server.1=x:1:2 server.2=y:1:2";
        assert_eq!(
            start(TEMPLATE, &format!("{old}\n\n#pending {old} version=100000000")),
            Ok((parse(TEMPLATE), vec![], 0))
        );
    }

    #[test]
    fn a_template_provides_the_addresses_that_no_reconfig_has_set() {
        for (stored, version) in [
            ("server.1=a:1:2 server.2=old:1:2", "version=100000000"),
            ("server.1=a:1:2 server.2=0.0.0.0:1:2", "version=100000003"),
            ("server.1=x:1:2 server.2=y:1:2", "version=100000003"),
        ] {
            assert_eq!(
                start(TEMPLATE, &format!("{stored} {version}")),
                Ok((parse(&format!("{TEMPLATE} {version}")), vec![], 0))
            );
        }
    }

    #[test]
    fn an_outdated_template_renames_the_servers_without_undoing_a_reconfig() {
        let stored = "server.1=x:1:2 server.2=y:1:2:observer version=100000003";
        let renamed = parse("server.1=a:1:2 server.2=b:1:2:observer version=100000003");
        assert_eq!(start(&format!("{TEMPLATE} server.3=c:1:2"), stored), Ok((renamed, vec![], 1)));
    }

    #[test]
    fn a_template_splits_an_ensemble_only_with_an_explicit_version() {
        let explicit = format!("{TEMPLATE} version=200000000");
        for version in ["100000000", "100000003"] {
            let stored = format!(
                "{TEMPLATE} server.3=c:1:2 server.4=d:1:2 server.5=e:1:2 version={version}"
            );
            assert_eq!(start(TEMPLATE, &stored), Ok((parse(&stored), vec![], 1)));
            assert_eq!(start(&explicit, &stored), Ok((parse(&explicit), vec![], 0)));
        }
    }

    #[test]
    fn a_backup_of_an_unrelated_ensemble_needs_an_explicit_version() {
        let stored = "server.1=x:1:2 server.3=y:1:2 version=100000003";
        assert!(start(TEMPLATE, stored).unwrap_err().to_string().contains("add version=200000000"));
        let explicit = format!("{TEMPLATE} version=200000000");
        assert_eq!(start(&explicit, stored), Ok((parse(&explicit), vec![], 0)));
    }
}
