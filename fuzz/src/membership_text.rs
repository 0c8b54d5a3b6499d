//! Text that describes members: etcd's URLs, versions and peer headers, and the arguments of
//! ZooKeeper's `reconfig`.

use consensus::{NodeId, Position};
use etcd_wire::peer::http::{Rejection, StreamType, check};
use etcd_wire::url::Url;
use etcd_wire::version::check_supported;
use znodes::{EnsembleState, Reconfig};
use zookeeper_wire::config::reconfigure;

pub(crate) fn run(data: &[u8]) {
    let text = &*String::from_utf8_lossy(data);
    let _ = (
        Url::parse_list(text),
        check_supported("peer", text),
        StreamType::parse(text),
        Rejection::from_response(412, text),
    );
    let _ = check(Some(text), Some(text), Some(text), 1);

    let ensemble = EnsembleState {
        config: "server.1=a:1:2;3\nserver.2=b:1:2;3\n".into(),
        version: Position::from_zxid(1),
        is_changing: false,
        synced: [1, 2, 3].map(NodeId).into(),
        voters_min: 1,
        change: reconfigure,
    };
    for field in 0..3 {
        let [joining, leaving, members] =
            [0, 1, 2].map(|index| (index == field).then(|| text.to_owned()));
        let _ = reconfigure(
            &ensemble,
            &Reconfig { joining, leaving, members, from_version: -1 },
            Position::from_zxid(2),
        );
    }
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    let examples = [
        "https://[::1]:2380,http://host:2380,unix://socket:1",
        "3.5.16-rc.1+build",
        "/raft/stream/msgapp/8e9e05c52164694d",
        "server.3=[::1]:4:5|c:6:7:participant;0.0.0.0:8,server.4=d:1:2:observer;3",
        "server.1=a:1:2;3,server.2=0.0.0.0:1:2;3,group.1=1:2,weight.1=9223372036854775807,weight.2=9223372036854775807",
        "2,3",
    ];
    examples.map(Vec::from).into()
}
