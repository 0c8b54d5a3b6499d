//! A plan names everything that it selects, and the command at its end executes that plan.

use super::{TIMEOUT, archived_point, command, failure, group, recover, run_all, single, value};
use crate::harness::checkers::backup;
use crate::harness::{Product, for_both_products};
use crate::support::pages::Shell;
use crate::support::wait;
use crate::support::zookeeper::succeeded;
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

for_both_products! {
    plan_names_every_selected_key,
    plan_finds_archived_keys_among_newer_ones,
    printed_command_quotes_names_and_omits_passwords,
}

fn plan_names_every_selected_key(product: Product) {
    single(product).run(|cluster| {
        let selected: Vec<String> = (10..22).map(|number| format!("/a/{number}")).collect();
        let others = ["/a/old", "/a/old/x", "/b/1", "/b/2"];
        let mut client = cluster.client(0, TIMEOUT);
        let keys = || selected.iter().map(String::as_str).chain(others);
        ["/a", "/b"]
            .into_iter()
            .chain(keys())
            .for_each(|key| assert!(client.put(key, b"old".to_vec())));
        let point = archived_point(&cluster);
        keys().rev().for_each(|key| assert!(client.write(key, None).is_ok()));

        // The selections overlap, and are out of order.
        let arguments = format!("/b/1 /a/10 /a /a --exclude /a/old {point}");
        let expected = [&selected[..], &["/b/1".to_owned()]].concat();
        let create = json!({"count": 13, "sample": expected[..10], "names": expected});
        assert_eq!(
            recover(&cluster, 0, &arguments)["plan"],
            json!({"create": create, "identical": group(&["/a"])})
        );
        let listed = |option: &str| -> Vec<String> {
            let text = plan_text(&mut command(&cluster, &[0], &format!("{arguments}{option}")));
            text.lines().filter_map(|line| line.strip_prefix("      ")).map(str::to_owned).collect()
        };
        assert_eq!(listed(""), expected);
        assert_eq!(listed(" --list-all")[13..], ["/a"]);

        assert_eq!(
            recover(&cluster, 0, &format!("{arguments} --yes"))["result"],
            json!({"created": create})
        );
        assert_eq!(others.map(|key| value(&cluster, 0, key)), ["", "", "old", ""]);

        // An exclusion is a prefix for etcd, and a subtree for ZooKeeper.
        for (selection, error) in [
            ("/a /typo", "the source has nothing under \"/typo\""),
            ("/a --exclude /a/typo", "matches nothing in the source"),
            ("/a --exclude /b/1", "is outside the prefixes or paths"),
            ("/a /a/old/x --exclude /a/old", "leaves nothing of \"/a/old/x\""),
            ("/a /a/old --exclude /a/o", product.select("leaves nothing", "matches nothing")),
            ("--exact /a/o", product.select("the source has nothing", "--exact does not apply")),
        ] {
            let message = failure(&cluster, &format!("{selection} {point} --yes"));
            assert!(message.contains(error), "{selection}: {message}");
        }
    });
}

fn plan_finds_archived_keys_among_newer_ones(product: Product) {
    single(product).run(|cluster| {
        let mut client = cluster.client(0, TIMEOUT);
        for key in ["/a", "/a/1", "/a/2", "/a/3", "/a/4"] {
            assert!(client.put(key, b"old".to_vec()));
        }
        let point = archived_point(&cluster);

        for key in (10..40).map(|number| format!("/a/{number}")) {
            assert!(client.put(&key, b"old".to_vec()));
        }
        assert!(client.write("/a/2", None).is_ok());

        assert_eq!(
            recover(&cluster, 0, &format!("/a {point}"))["plan"],
            json!({"create": group(&["/a/2"]), "identical": group(&["/a", "/a/1", "/a/3", "/a/4"])})
        );
    });
}

fn printed_command_quotes_names_and_omits_passwords(product: Product) {
    single(product).run(|cluster| {
        let parent = "/it's $HOME;";
        let wanted = "/it's $HOME;/a";
        let unwanted = "/it's $HOME;/* b";
        let mut client = cluster.client(0, TIMEOUT);
        [parent, wanted, unwanted]
            .into_iter()
            .for_each(|key| assert!(client.put(key, b"old".to_vec())));
        let point = archived_point(&cluster);
        assert!(client.put(wanted, b"new".to_vec()) && client.write(unwanted, None).is_ok());

        let credentials = product.select(
            ["--user ann:s3cret", "--user ann --password s3cret"],
            ["--digest ann:s3cret", "--auth digest:bob:s3cret:s3cret --user ann:s3cret"],
        );
        let shell = Shell::open("");
        for options in credentials {
            let mut recovery = command(&cluster, &[0], &format!("{point} --overwrite {options}"));
            let text = plan_text(recovery.args([parent, "--exclude", unwanted]));
            assert!(!text.contains("s3cret") && text.contains("set RECOVER_PASSWORD"), "{text}");

            let line = text.lines().last().unwrap();
            assert!(execute(&shell, line).unwrap_err().contains("RECOVER_PASSWORD"));
            execute(&shell, &format!("RECOVER_PASSWORD=s3cret RECOVER_PASSWORD_2=s3cret; {line}"))
                .unwrap();
        }
        let text = plan_text(command(&cluster, &[0], &point).args([parent, "--json"]));
        let plan = &serde_json::from_str::<Value>(&text).unwrap()["plan"];
        assert_eq!(
            *plan,
            json!({"create": group(&[unwanted]), "identical": group(&[parent, wanted])})
        );
    });
}

#[test]
fn etcd_printed_command_selects_binary_keys() {
    single(Product::Etcd).run(|cluster| {
        let shell = Shell::open("");
        let endpoints = format!("--endpoints {}", cluster.addresses[0]);
        execute(&shell, &format!(r"quorate put {endpoints} -- $'-a\n\377\'1' old")).unwrap();
        let point = archived_point(&cluster);
        execute(&shell, &format!("quorate del {endpoints} --prefix -- -a")).unwrap();

        let text = plan_text(
            command(&cluster, &[0], &point).arg("--").arg(OsStr::from_bytes(b"-a\n\xff'1")),
        );
        assert!(execute(&shell, text.lines().last().unwrap()).unwrap().contains("1 created"));
    });
}

#[test]
fn etcd_printed_command_stays_on_its_timeline() {
    single(Product::Etcd).run(|mut cluster| {
        archived_point(&cluster);
        let shell = Shell::open("");
        let data = cluster.members.dir(0).display().to_string();
        let copy = shell.path("copy").display().to_string();
        cluster.stop(&[0]);
        execute(&shell, &format!("cp -a {data} {copy}")).unwrap();
        cluster.start_all();

        run_all(&cluster, &["put /app/order paid"]);
        archived_point(&cluster);
        let plan = recover(&cluster, 0, "/app/ --latest");
        cluster.stop(&[0]);

        // Like a volume snapshot, this copy is not detected, and so reuses the plan's revision for
        // other keys.
        execute(&shell, &format!("rm -r {data} {copy}/member/origin && mv {copy} {data}")).unwrap();
        cluster.start_all();
        let newest_timeline =
            || backup::query(&cluster, "list")["ranges"].as_array().unwrap().last().unwrap()["timeline"].clone();
        run_all(&cluster, &["put /app/lock held"]);
        wait("a new timeline", || newest_timeline() != plan["timeline"]);
        run_all(&cluster, &["put /other 1", "del /app/lock"]);
        archived_point(&cluster);

        let ambiguous = backup::point(&cluster, backup::version_of(&plan), false).unwrap_err().subject;
        assert!(ambiguous.contains(&format!("--timeline {} (from", plan["timeline"])), "{ambiguous}");

        let output = execute(&shell, plan["command"].as_str().unwrap()).unwrap();
        assert!(output.contains(&format!("on timeline {}", plan["timeline"])), "{output}");
        assert_eq!(["/app/order", "/app/lock"].map(|key| value(&cluster, 0, key)), ["paid", ""]);
    });
}

fn plan_text(command: &mut Command) -> String {
    succeeded("the plan", &command.output().unwrap())
}

/// Runs `line` from a file, because the shell would change the ports in a command.
pub(super) fn execute(shell: &Shell, line: &str) -> Result<String, String> {
    shell.write("line.sh", line);
    shell.try_run("bash -e -o pipefail line.sh")
}
