//! Members as etcd's answers list them.

use crate::pb::etcdserverpb as pb;
use keyspace::Member;

impl From<Member> for pb::Member {
    fn from(member: Member) -> Self {
        let Member { id, name, peer_urls, client_urls, is_learner, becomes_voter } = member;
        // Who was added as a voter is shown as one, as in etcd, while it catches up.
        let is_learner = is_learner && !becomes_voter;
        pb::Member { id, name, peer_ur_ls: peer_urls, client_ur_ls: client_urls, is_learner }
    }
}
