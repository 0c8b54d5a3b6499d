//! The claim of its identity that a ZooKeeper server sends to its peers.

use identity::Claim;

const COMPLETE: &str = "member=3 to=1 dir=3=9c1f founders=2=77ab,3=9c1f lineage=e4,d0 pod=zk-2.zk.prod.svc \
     host=zk-0.zk.prod.svc";
const RECIPIENT: &str = "member=1 founders=1=5e,2=77ab lineage=e4 pod=zk-0.zk.prod.svc";

pub(crate) fn run(data: &[u8]) {
    let Some(claim) = Claim::decode(data) else { return };
    let recipient = Claim::decode(RECIPIENT.as_bytes()).expect("valid claim").sender;
    let _ = recipient.verify(&claim, claim.sender.member, &["zk-2.zk"]);

    // The other words may not fit.
    let decoded = Claim::decode(claim.encode().as_bytes()).expect("decode an encoded claim");
    assert_eq!(
        (decoded.sender.member, decoded.recipient, decoded.dir_id),
        (claim.sender.member, claim.recipient, claim.dir_id)
    );
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    [COMPLETE, RECIPIENT, "50 reports member=ffffffffffffffff lineage=6,5,4,3,2,0 pod=A.b. host="]
        .map(Vec::from)
        .into()
}
