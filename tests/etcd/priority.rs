//! Leadership follows `--leader-priority`.

use crate::support::{Cluster, Kind, Member, quorate_binary, wait};
use std::path::Path;
use std::process::Command;

#[test]
fn leadership_moves_to_the_highest_priority() {
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    let preferred = (cluster.leader() + 1) % 3;
    restart_with_priority(&mut cluster.members[preferred], "100");
    wait("the preferred member to lead", || cluster.leader() == preferred);
    let mut why = Command::new(quorate_binary());
    why.arg("why").args(cluster.members.iter().map(Member::data_dir));
    wait("quorate why to name the cause", || {
        String::from_utf8_lossy(&why.output().expect("run quorate").stdout).contains("priority")
    });
}

pub fn restart_with_priority(member: &mut Member, priority: &str) {
    member.kill();
    member.set_flag("--leader-priority", Some(Path::new(priority)));
    member.spawn();
    member.wait_healthy();
}
