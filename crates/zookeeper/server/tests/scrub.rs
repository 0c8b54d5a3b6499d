//! The background scrub replaces corrupt files from memory.

use crate::purge::{wait, write};
use crate::support::standalone::Standalone;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;
use tempfile::{TempDir, tempdir};

fn serve(dir: &TempDir, purge_interval: Option<Duration>) -> Standalone {
    Standalone::start(|config| {
        config.data_dir = dir.path().to_owned();
        config.data_log_dir = dir.path().to_owned();
        config.snap_count = 6;
        config.prealloc_bytes = 1 << 16;
        config.purge_interval = purge_interval;
        config.scrub.interval = Some(Duration::from_millis(1));
    })
}

fn metric(server: &Standalone, name: &str) -> u64 {
    let text = Standalone::get(server.metrics, "/metrics");
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
}

fn overwrite(path: &Path) {
    fs::File::options().write(true).open(path).unwrap().write_all_at(b"corrupt", 30).unwrap();
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

#[test]
fn standalone_server_loses_nothing_to_damage_that_the_scrub_finds() {
    for (prefix, damage) in [
        ("log.", overwrite as fn(&Path)),
        ("log.", remove),
        ("snapshot.", overwrite),
        ("snapshot.", remove),
        ("currentEpoch", overwrite),
        ("quorate.synced", overwrite),
    ] {
        let dir = tempdir().unwrap();
        let server = serve(&dir, None);
        write(&server, &dir, 3);
        let nodes = metric(&server, "znode_count");
        // Restart without periodic snapshots, which could make the damaged file obsolete.
        drop(server);
        let server = Standalone::start(|config| {
            config.data_dir = dir.path().to_owned();
            config.data_log_dir = dir.path().to_owned();
            config.scrub.interval = Some(Duration::from_millis(1));
        });
        let names = fs::read_dir(dir.path().join("version-2"))
            .unwrap()
            .map(|file| file.unwrap().file_name().into_string().unwrap());
        let newest = names
            .filter(|name| name.starts_with(prefix))
            .max_by_key(|name| (name.len(), name.clone()))
            .unwrap();
        damage(&dir.path().join("version-2").join(&newest));
        wait(&newest, || {
            metric(&server, "quorate_storage_repairs_total") == 1
                && metric(&server, "quorate_storage_repairing") == 0
        });
        drop(server);
        assert_eq!(metric(&serve(&dir, None), "znode_count"), nodes, "{newest}");
    }
}

#[test]
fn writes_and_purges_are_not_damage() {
    let dir = tempdir().unwrap();
    let server = serve(&dir, Some(Duration::from_millis(50)));
    wait("20 passes", || {
        write(&server, &dir, 2);
        metric(&server, "quorate_scrub_passes_total") >= 20
    });
    assert!(!dir.path().join("repairs").exists());
}
