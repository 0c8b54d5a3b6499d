//! Finds the WAL entry, and so the user, of each revision in a data directory.
//!
//! An entry does not record its revision, and it cannot be replayed, because the state before the
//! WAL is gone. But the revisions are in the order of their entries, each entry makes at most one,
//! and a revision's first change is one of its entry's writes. Matching backward from the end gives
//! the last entry that can have made each revision, and matching forward gives the first. These
//! differ only if a request without effect resembles one with an effect, such as a repeated delete.

use super::requests::describe_auth;
use super::{decode, read_before, scan, user_of};
use crate::changes::record::Author;
use crate::selection::range_contains;
use anyhow::Result;
use bytes::Bytes;
use consensus::StateMachine;
use etcd_migrate::Writes;
use etcd_migrate::stored::StoredWal;
use etcd_storage::Machine;
use keyspace::{Command, Compare, CompareFieldAndValue, KeyChange, PermissionQuery, Query};
use std::collections::{BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Maximum number of writes that are searched for the possible users of one revision.
const CANDIDATES_MAX: usize = 1024;

pub(super) struct Authors {
    /// The latest revisions, as far as the WAL has their entries.
    pub(super) revisions: Vec<FoundEntry>,
    /// The revisions of the entries before this one are compacted.
    pub(super) first_index: u64,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct FoundEntry {
    pub(super) revision: i64,
    /// The last entry that can have made the revision.
    pub(super) index: u64,
    pub(super) author: Author,
    pub(super) is_revoked: bool,
}

/// A write that an entry may have made.
struct Write {
    index: u64,
    user: Bytes,
    kind: WriteKind,
    /// Whether the entry was permitted. Known only for a plain put or delete after the last change
    /// of permissions.
    is_permitted: Option<bool>,
    /// Whether the entry is a put that would not fail by merely repeating an earlier one: it has no
    /// condition, or one that names a revision.
    is_distinct: bool,
}

enum WriteKind {
    /// Hashes stand for the key and the value. A put may keep the key's value.
    Put {
        key: u64,
        value: Option<u64>,
    },
    Delete(Box<[Bytes; 2]>),
    Revoke(i64),
}

/// The first change of a revision.
enum Effect {
    Put {
        key: u64,
        value: u64,
    },
    /// `lease` is `None` if the deleted key is compacted.
    Delete {
        key: Bytes,
        lease: Option<i64>,
    },
}

/// The part of the history that precedes the matched revisions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Earlier {
    Nothing,
    /// The WAL may have the entries of compacted revisions.
    Compacted,
    /// The WAL begins within the stored revisions.
    Stored,
}

impl Authors {
    pub(super) fn find(machine: &Machine, wal: &StoredWal) -> Result<Authors> {
        let writes = read_writes(machine, wal)?;
        let compacted = machine.status().compacted;

        // One more revision than writes suffices to show that some precede the WAL.
        let mut effects: VecDeque<(i64, Effect)> = VecDeque::new();
        for change in scan(machine, compacted + 1) {
            let (at, change) = change?;
            if effects.back().is_some_and(|(revision, _)| *revision == at.main) {
                continue;
            }
            let effect = match change {
                KeyChange::Put(kv) => Effect::Put { key: hash(&kv.key), value: hash(&kv.value) },
                KeyChange::Delete { key } => Effect::Delete {
                    lease: read_before(machine, &key, at)?.map(|kv| kv.lease),
                    key: Bytes::copy_from_slice(&key),
                },
            };
            if effects.len() > writes.len() {
                effects.pop_front();
            }
            effects.push_back((at.main, effect));
        }

        let earlier = match *wal.indexes.start() {
            _ if compacted > 0 => Earlier::Compacted,
            1 => Earlier::Nothing,
            _ => Earlier::Stored,
        };
        Ok(Authors::of(&writes, effects.make_contiguous(), earlier))
    }

    /// `earlier` applies if all effects have a match.
    fn of(writes: &[Write], effects: &[(i64, Effect)], earlier: Earlier) -> Authors {
        let latest = match_backward(writes, effects);
        let earlier = if latest.len() < effects.len() { Earlier::Stored } else { earlier };

        let matched = &effects[effects.len() - latest.len()..];
        let revisions = match_forward(writes, matched, &latest, earlier);
        let first_index = match earlier {
            Earlier::Compacted => revisions.first().map_or(u64::MAX, |first| first.index),
            Earlier::Nothing | Earlier::Stored => 0,
        };
        Authors { revisions, first_index }
    }
}

fn read_writes(machine: &Machine, wal: &StoredWal) -> Result<Vec<Write>> {
    let mut writes = Vec::new();
    let mut users = BTreeSet::new();
    let mut before_auth_change = 0;
    wal.visit(0, |entry| {
        let Some(command) = decode(&entry)? else { return anyhow::Ok(()) };
        if matches!(command.inner(), Command::Auth(request) if describe_auth(request).is_some()) {
            before_auth_change = writes.len();
        }

        // The writes share each name, and keep no part of their entry.
        let user = user_of(&command);
        users.insert(user.clone());
        let user = users.get(&user).cloned().unwrap_or(user);

        let index = entry.position.index;
        let is_permitted = is_permitted(machine, &command);
        let names_revision =
            |compare: &&Compare| matches!(compare.operand, CompareFieldAndValue::Mod(1..));
        let is_specific = Writes::of(&command).compares.iter().all(names_revision);
        let write = |kind| {
            let is_distinct = is_specific && matches!(kind, WriteKind::Put { .. });
            Write { index, user: user.clone(), kind, is_permitted, is_distinct }
        };
        writes.extend(write_kinds(&command).map(write));
        Ok(())
    })?;

    writes[..before_auth_change].iter_mut().for_each(|write| write.is_permitted = None);
    Ok(writes)
}

fn write_kinds(command: &Command) -> impl Iterator<Item = WriteKind> {
    let Writes { puts, deletes, .. } = Writes::of(command);
    let puts = puts.into_iter().map(|put| WriteKind::Put {
        key: hash(&put.key),
        value: (!put.ignore_value).then(|| hash(&put.value)),
    });
    let deletes = deletes.into_iter().map(|delete| {
        let range = [&delete.key, &delete.range_end].map(|key| Bytes::copy_from_slice(key));
        WriteKind::Delete(Box::new(range))
    });
    let revoke = match command.inner() {
        Command::LeaseRevoke { id } => Some(WriteKind::Revoke(*id)),
        _ => None,
    };
    puts.chain(deletes).chain(revoke)
}

/// Checks the current permissions. Those of other commands depend on leases or on Go's release.
fn is_permitted(machine: &Machine, command: &Command) -> Option<bool> {
    let is_plain = match command.inner() {
        Command::Put(put) => put.lease == 0 && !put.ignore_lease,
        Command::DeleteRange(_) => true,
        _ => false,
    };
    if !is_plain || !machine.auth().is_enabled() {
        return is_plain.then_some(true);
    }

    let caller = command.caller().cloned().unwrap_or_default();
    let check = Query::CheckPermission(PermissionQuery::Write(Box::new(command.inner().clone())));
    let query =
        Query::AsUser { user: caller.user, revision: Some(caller.revision), query: check.into() };
    Some(machine.read(query).is_ok())
}

/// Returns the last possible write of each of the latest revisions, in order.
fn match_backward(writes: &[Write], effects: &[(i64, Effect)]) -> Vec<usize> {
    let mut latest = Vec::new();
    let mut remaining = writes;
    for (_, effect) in effects.iter().rev() {
        let Some(found) = remaining.iter().rposition(|write| write.matches(effect)) else { break };
        latest.push(found);
        remaining = &writes[..writes.partition_point(|write| write.index < writes[found].index)];
    }
    latest.reverse();
    latest
}

fn match_forward(
    writes: &[Write],
    effects: &[(i64, Effect)],
    latest: &[usize],
    earlier: Earlier,
) -> Vec<FoundEntry> {
    let mut found = Vec::with_capacity(effects.len());
    // The first write after the first possible entry of the previous revision.
    let mut start = 0;
    let mut is_start_exact = earlier == Earlier::Nothing;
    // A change from before the WAL also matches its futile repetition in the WAL.
    let mut may_precede_wal = earlier == Earlier::Stored;
    for ((revision, effect), &last) in effects.iter().zip(latest) {
        let first = (start..last).find(|&at| writes[at].matches(effect)).unwrap_or(last);
        may_precede_wal &= !writes[last].is_distinct;

        // A permitted delete always removes a key that exists.
        let is_first = is_start_exact
            && writes[first].is_permitted == Some(true)
            && matches!(writes[first].kind, WriteKind::Delete(_));
        let range = &writes[first..=if is_first { first } else { last }];
        let candidates: Vec<&Write> =
            range.iter().take(CANDIDATES_MAX).filter(|write| write.matches(effect)).collect();

        let users: BTreeSet<&Bytes> = candidates.iter().map(|write| &write.user).collect();
        let is_complete = range.len() <= CANDIDATES_MAX && !may_precede_wal;
        let author = match users.first() {
            Some(&user) if users.len() == 1 && is_complete => Author::of(user.clone()),
            _ if users.iter().all(|user| user.is_empty()) => Author::Unknown,
            _ => {
                Author::Candidates(users.into_iter().filter(|it| !it.is_empty()).cloned().collect())
            }
        };

        let index = range[range.len() - 1].index;
        let is_revoked = candidates.iter().all(|write| matches!(write.kind, WriteKind::Revoke(_)));
        found.push(FoundEntry { revision: *revision, index, author, is_revoked });
        is_start_exact = index == writes[first].index && !may_precede_wal;
        start = writes.partition_point(|write| write.index <= writes[first].index);
    }
    found
}

impl Write {
    fn matches(&self, effect: &Effect) -> bool {
        self.is_permitted != Some(false)
            && match (&self.kind, effect) {
                (WriteKind::Put { key, value }, Effect::Put { key: put_key, value: put_value }) => {
                    key == put_key && value.is_none_or(|value| value == *put_value)
                }
                (WriteKind::Delete(range), Effect::Delete { key, .. }) => {
                    range_contains(&range[0], &range[1], key)
                }
                (WriteKind::Revoke(id), Effect::Delete { lease, .. }) => {
                    lease.is_none_or(|lease| lease == *id)
                }
                _ => false,
            }
    }
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request is "USER put|create|del KEY", with "!" if it was denied and "?" if that is unknown. An
    /// effect is "put|del KEY". Returns the user of each matched revision.
    fn users(requests: &[&str], effects: &[&str], earlier: Earlier) -> Vec<String> {
        let write = |(index, request): (usize, &&str)| {
            let words: Vec<&str> = request.split(' ').collect();
            let kind = match words[1] {
                "put" | "create" => {
                    WriteKind::Put { key: hash(words[2].as_bytes()), value: Some(0) }
                }
                _ => WriteKind::Delete(Box::new([words[2].to_owned().into(), Bytes::new()])),
            };
            let is_permitted =
                words.get(3).map_or(Some(true), |mark| (*mark == "!").then_some(false));
            let user = words[0].to_owned().into();
            Write {
                index: index as u64 + 1,
                user,
                kind,
                is_permitted,
                is_distinct: words[1] == "put",
            }
        };
        let effect = |(revision, effect): (i64, &&str)| match effect.split_once(' ').unwrap() {
            ("put", key) => (revision, Effect::Put { key: hash(key.as_bytes()), value: 0 }),
            (_, key) => (revision, Effect::Delete { key: key.to_owned().into(), lease: Some(0) }),
        };

        let writes: Vec<_> = requests.iter().enumerate().map(write).collect();
        let effects: Vec<_> = (2..).zip(effects).map(effect).collect();
        let name = |found: FoundEntry| match found.author {
            Author::User(user) => String::from_utf8(user.to_vec()).unwrap(),
            Author::Candidates(users) => String::from_utf8(users.join(&b'|')).unwrap() + "?",
            Author::Unknown => "-".to_owned(),
        };
        Authors::of(&writes, &effects, earlier).revisions.into_iter().map(name).collect()
    }

    #[test]
    fn denied_and_repeated_deletes_are_not_blamed() {
        let requests = ["a put k", "m del k !", "b del k", "c del k"];
        assert_eq!(users(&requests, &["put k", "del k"], Earlier::Nothing), ["a", "b"]);
    }

    #[test]
    fn unknown_permission_leaves_both_users() {
        let requests = ["a put k", "m del k ?", "b del k ?", "c put k"];
        assert_eq!(
            users(&requests, &["put k", "del k", "put k"], Earlier::Nothing),
            ["a", "b|m?", "c"]
        );
    }

    #[test]
    fn identical_puts_keep_their_order() {
        let requests = ["a put k", "b put k", "c put k"];
        assert_eq!(
            users(&requests, &["put k", "put k", "put k"], Earlier::Nothing),
            ["a", "b", "c"]
        );
    }

    #[test]
    fn delete_at_the_start_of_the_wal_may_be_a_repetition() {
        let requests = ["b del k", "c put j"];
        assert_eq!(users(&requests, &["put k", "del k", "put j"], Earlier::Nothing), ["b?", "c"]);
    }

    #[test]
    fn conditional_create_at_the_start_of_the_wal_may_have_failed() {
        let requests = ["b create k", "c put j", "d create i"];
        assert_eq!(
            users(&requests, &["put x", "put k", "put j", "put i"], Earlier::Nothing),
            ["b?", "c", "d"]
        );
    }

    #[test]
    fn delete_of_a_compacted_revision_is_not_taken_for_a_later_one() {
        let requests = ["a del k", "b put k", "c del k"];
        assert_eq!(users(&requests, &["del k"], Earlier::Compacted), ["a|c?"]);
    }
}
