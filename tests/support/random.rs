//! Random etcd requests.

use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use hyper::body::Bytes;

pub fn ops(requests: Vec<Op>) -> Vec<RequestOp> {
    requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect()
}

/// A seeded xorshift generator.
pub struct RequestRng(pub u64);

impl RequestRng {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }

    pub fn key(&mut self) -> Bytes {
        format!("k{}", self.below(12)).into()
    }

    /// Returns a `range_end`, which may form an invalid range.
    pub fn range_end(&mut self) -> Bytes {
        match self.below(6) {
            0 => "\0".into(),
            1 => self.key(),
            2 => "z".into(),
            _ => "".into(),
        }
    }

    pub fn put(&mut self) -> PutRequest {
        let ignore_value = self.below(5) == 0;
        let ignore_lease = self.below(5) == 0;
        let value = if ignore_value { Vec::new() } else { vec![b'v'; self.below(40) as usize] };
        let lease = if ignore_lease { 0 } else { self.below(6).saturating_sub(2) as i64 };
        PutRequest {
            key: self.key(),
            value: value.into(),
            lease,
            prev_kv: self.below(3) == 0,
            ignore_value,
            ignore_lease,
        }
    }

    pub fn compare(&mut self) -> Compare {
        let number = self.below(4) as i64;
        let (target, union) = match self.below(6) {
            0 => (CompareTarget::Version, TargetUnion::Version(number)),
            1 => (CompareTarget::Create, TargetUnion::CreateRevision(number)),
            2 => (CompareTarget::Mod, TargetUnion::ModRevision(number)),
            3 => (CompareTarget::Value, TargetUnion::Value("vv".into())),
            4 => (CompareTarget::Lease, TargetUnion::Lease(number)),
            // An operand that does not match the target.
            _ => (CompareTarget::Version, TargetUnion::Value("vv".into())),
        };
        let result = [
            CompareResult::Equal,
            CompareResult::Greater,
            CompareResult::Less,
            CompareResult::NotEqual,
        ];
        Compare {
            result: result[self.below(4) as usize].into(),
            target: target.into(),
            key: self.key(),
            range_end: self.range_end(),
            target_union: Some(union),
        }
    }

    pub fn op(&mut self, depth: u64, revision: i64) -> Op {
        match self.below(if depth == 0 { 6 } else { 9 }) {
            0..3 => Op::RequestPut(self.put()),
            3 => {
                let prev_kv = self.below(2) == 0;
                Op::RequestDeleteRange(DeleteRangeRequest {
                    key: self.key(),
                    range_end: self.range_end(),
                    prev_kv,
                })
            }
            4 | 5 => {
                let revision =
                    if self.below(3) == 0 { 0 } else { revision + 2 - self.below(40) as i64 };
                Op::RequestRange(RangeRequest {
                    key: self.key(),
                    range_end: self.range_end(),
                    revision,
                    ..RangeRequest::default()
                })
            }
            _ => Op::RequestTxn(self.txn(depth - 1, revision)),
        }
    }

    pub fn txn(&mut self, depth: u64, revision: i64) -> TxnRequest {
        let mut branch = || ops((0..self.below(4)).map(|_| self.op(depth, revision)).collect());
        let success = branch();
        let failure = branch();
        TxnRequest {
            compare: (0..self.below(3)).map(|_| self.compare()).collect(),
            success,
            failure,
        }
    }
}
