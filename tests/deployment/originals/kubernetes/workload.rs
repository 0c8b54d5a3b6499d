//! The guarantees that Kubernetes builds on etcd, checked through the API server.

use super::{initial_cluster, start_etcd};
use crate::support::kubernetes::https::Client;
use crate::support::kubernetes::{Node, wait};
use serde_json::{Value, json};
use std::sync::mpsc;
use std::{fs, thread};

const NAMESPACE: &str = "/api/v1/namespaces/default";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const OBJECTS: usize = 300;

/// Checks that the controllers create the pods of a deployment, and collect them after its
/// deletion.
pub fn deploy(control: &Node, name: &str) {
    let api = control.api();
    let pods =
        || names(&api.get(&format!("{NAMESPACE}/pods?labelSelector=app%3D{name}")).json()).len();
    control.kubectl(&format!("create deployment {name} --image=none --replicas=5"));
    wait("the deployment's pods", || pods() == 5);
    control.kubectl(&format!("delete deployment {name}"));
    wait("the garbage collector", || pods() == 0);
}

pub fn run(api: &Client, members: &mut [Node]) {
    let old_version = version(&api.get(MAPS).json());
    let event = json!({"metadata": {"name": "brief"}, "involvedObject": {"namespace": "default"}});
    api.create(&format!("{NAMESPACE}/events"), &event);

    lists_are_complete(api);
    stale_update_conflicts(api);
    cache_serves_consistent_lists(api);
    let old_list = format!("{MAPS}?resourceVersionMatch=Exact&resourceVersion={old_version}");
    wait("the compaction of an old revision", || api.get(&old_list).status == 410);
    wait("the event's lease to expire", || {
        api.get(&format!("{NAMESPACE}/events/brief")).status == 404
    });
    // With stacked etcd, the API server uses only its local member, which is the first leader.
    for group in ["first-failover", "second-failover"] {
        watch_survives_leader_failure(api, members, group);
    }
    restore_rewinds_running_api_server(api, members);
}

fn lists_are_complete(api: &Client) {
    let expected: Vec<String> =
        (0..OBJECTS).map(|number| name(&config_map("bulk", number))).collect();
    thread::scope(|scope| {
        for first in 0..8 {
            scope.spawn(move || {
                (first..OBJECTS)
                    .step_by(8)
                    .for_each(|n| drop(api.create(MAPS, &config_map("bulk", n))))
            });
        }
    });
    let mut listed = Vec::new();
    let mut token = Some(String::new());
    while let Some(next) = token {
        let page = api.get(&format!("{}&limit=70&continue={next}", select("bulk"))).json();
        listed.extend(names(&page));
        token = page["metadata"]["continue"].as_str().map(str::to_owned);
    }
    assert_eq!(listed, expected, "paginated list");

    let options =
        "watch=1&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan";
    let mut watch = api.get(&format!("{}&{options}", select("bulk")));
    let events =
        std::iter::repeat_with(|| watch.json()).take_while(|event| event["type"] != "BOOKMARK");
    let mut streamed: Vec<String> = events.map(|event| name(&event["object"])).collect();
    streamed.sort();
    assert_eq!(streamed, expected, "streaming list");
}

fn stale_update_conflicts(api: &Client) {
    let mut object = api.create(MAPS, &config_map("update", 0));
    for (value, status) in [("large".repeat(200_000), 200), ("stale".to_owned(), 409)] {
        object["data"]["value"] = value.into();
        assert_eq!(api.send("PUT", &format!("{MAPS}/{}", name(&object)), &object).status, status);
    }
}

fn cache_serves_consistent_lists(api: &Client) {
    let labels = ["configmaps", r#"fallback="false""#, r#"success="true""#];
    let cache_hits = || api.metric("apiserver_watch_cache_consistent_read_total", &labels);
    let before = cache_hits();
    for number in 1..=10 {
        api.create(MAPS, &config_map("fresh", number));
        // Another resource advances the revision, so the cache needs a progress notification.
        api.create(
            &format!("{NAMESPACE}/secrets"),
            &json!({"metadata": {"generateName": "other-"}}),
        );
        assert_eq!(names(&api.get(&select("fresh")).json()).len(), number);
    }
    assert!(cache_hits() > before, "all lists fell back to etcd");
}

fn watch_survives_leader_failure(api: &Client, members: &mut [Node], group: &str) {
    let mut last_version = version(&api.get(&select(group)).json());
    let mut watch = api.get(&format!("{}&watch=1&resourceVersion={last_version}", select(group)));
    let mut acknowledged = Vec::new();
    thread::scope(|scope| {
        let (sender, results) = mpsc::sync_channel(50);
        scope.spawn(move || {
            (0..).map(|number| config_map(group, number)).try_for_each(|object| {
                sender.send((api.send("POST", MAPS, &object).status == 201).then(|| name(&object)))
            })
        });
        let mut await_writes = || {
            acknowledged.extend(results.try_iter().flatten());
            let target = acknowledged.len() + 10;
            wait("writes to succeed", || {
                acknowledged.extend(results.try_iter().flatten());
                acknowledged.len() >= target
            });
        };
        await_writes();
        let old_leader = leader(members);
        members[old_leader].kill("etcd");
        leader(members);
        start_etcd(&mut members[old_leader..=old_leader]);
        await_writes();
    });
    let stored = names(&api.get(&select(group)).json());
    assert!(
        acknowledged.iter().all(|name| stored.contains(name)),
        "acknowledged {acknowledged:?}, stored {stored:?}"
    );
    let mut watched = Vec::new();
    while watched.len() < stored.len() {
        let event = watch.json();
        assert!(
            event["type"] == "ADDED" && version(&event["object"]) > last_version,
            "{event} after {last_version}"
        );
        last_version = version(&event["object"]);
        watched.push(name(&event["object"]));
    }
    watched.sort();
    assert_eq!(watched, stored);
}

/// A restore must make the API server discard its cache.
fn restore_rewinds_running_api_server(api: &Client, members: &mut [Node]) {
    let saved = api.get(MAPS).json()["items"].take();
    let backup = members[1].path("/backup.db").display().to_string();
    let pki = "/etc/kubernetes/pki/etcd";
    members[1].quorate(&format!(
        "snapshot save {backup} --endpoints=https://127.0.0.1:2379 --cacert={pki}/ca.crt \
         --cert={pki}/server.crt --key={pki}/server.key"
    ));
    api.send("DELETE", &select("fresh"), &"").json();
    let lost_version = version(&api.create(MAPS, &config_map("lost", 0)));
    assert!(api.get(MAPS).json()["items"] != saved, "the objects changed after the backup");

    let cluster = initial_cluster(members);
    for member in &mut *members {
        member.kill("etcd");
        fs::remove_dir_all(member.path("/var/lib/etcd")).expect("remove data directory");
        member.quorate(&format!(
            "snapshot restore {backup} --data-dir=/var/lib/etcd --name={} \
             --initial-advertise-peer-urls={} --initial-cluster={cluster}",
            member.name,
            member.peer_url()
        ));
    }
    start_etcd(members);
    wait("the cache to hold the restored objects", || {
        let mut cached = api.get(&format!("{MAPS}?resourceVersion=0"));
        cached.status == 200 && cached.json()["items"] == saved
    });
    assert!(
        version(&api.create(MAPS, &config_map("lost", 0))) > lost_version,
        "a revision was reused"
    );
}

fn leader(members: &mut [Node]) -> usize {
    let mut leader = None;
    wait("a leader", || {
        leader = members.iter_mut().position(|node| {
            !node.has_exited("etcd") && node.etcd().metric("etcd_server_is_leader", &[]) > 0.0
        });
        leader.is_some()
    });
    leader.expect("leader was found")
}

fn config_map(group: &str, number: usize) -> Value {
    json!({"metadata": {"name": format!("{group}-{number:05}"), "labels": {"group": group}}, "data": {"value": "x".repeat(100)}})
}

fn select(group: &str) -> String {
    format!("{MAPS}?labelSelector=group%3D{group}")
}

fn names(list: &Value) -> Vec<String> {
    list["items"].as_array().expect("list has items").iter().map(name).collect()
}

fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap_or_else(|| panic!("no name in {object}")).to_owned()
}

fn version(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .expect("numeric resource version")
}
