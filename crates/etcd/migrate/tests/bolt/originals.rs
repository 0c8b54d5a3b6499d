//! Validates written files with `etcdutl snapshot status`, which makes the same checks as
//! `bbolt check`.

use super::peers::peer;
use super::round_trip::{Buckets, write};
use std::process::Command;

#[test]
fn etcdutl_accepts_written_files() {
    let Some(etcdutl) = peer("etcd-3.5.16/usr/bin/etcdutl") else { return };
    for (number, (rows, value)) in
        [(0, 0), (3, 20), (700, 3_000), (700, 4_200), (20_000, 100), (9, 100_000)]
            .into_iter()
            .enumerate()
    {
        // etcd keys its rows by revision.
        let row =
            |main: u64| ([&main.to_be_bytes()[..], b"_", &[0; 8]].concat(), vec![0x0a; value]);
        let buckets = Buckets::from([
            (b"key".to_vec(), (1..=rows).map(row).collect()),
            (b"meta".to_vec(), Default::default()),
        ]);
        let path =
            std::env::temp_dir().join(format!("quorate-bolt-{}-{number}", std::process::id()));
        std::fs::write(&path, write(&buckets)).unwrap();
        let output = Command::new(&etcdutl)
            .args(["snapshot", "status", "-w", "json"])
            .arg(&path)
            .output()
            .unwrap();
        std::fs::remove_file(&path).unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success()
                && stdout.contains(&format!(r#""revision":{rows},"totalKey":{rows},"#)),
            "{stdout}{output:?}"
        );
    }
}
