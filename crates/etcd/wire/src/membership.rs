//! Converts members to their representation in etcd's responses.

use crate::pb::etcdserverpb as pb;
use keyspace::Member;

impl From<Member> for pb::Member {
    fn from(member: Member) -> Self {
        let Member { id, name, peer_urls, client_urls, is_learner, becomes_voter } = member;
        // A member added as a voter is reported as one, as in etcd, even while it catches up.
        let is_learner = is_learner && !becomes_voter;
        pb::Member { id, name, peer_ur_ls: peer_urls, client_ur_ls: client_urls, is_learner }
    }
}
