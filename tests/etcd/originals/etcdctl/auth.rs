//! Runs the same commands as users with different permissions, and compares results and error
//! messages.

use super::side::{Step, compare_clusters_with, grant, step, with_stdin};

/// Creates users and roles. The last step enables authentication.
fn setup_steps() -> Vec<Step> {
    let mut steps = vec![
        step("auth status"),
        step("auth enable"),
        step("user list"),
        step("role list"),
        step("user get nobody"),
    ];
    for (role, permissions) in [
        ("reader", &["read shared/ --prefix"][..]),
        (
            "writer",
            &["write shared/ --prefix", "readwrite own", "readwrite own2 own5", "read own5 own7"],
        ),
        ("everything", &["readwrite '' --prefix"]),
        ("late", &["read m --from-key", "write z a", "nonsense x"]),
    ] {
        steps.push(step(&format!("role add {role}")));
        steps.extend(
            permissions
                .iter()
                .map(|permission| step(&format!("role grant-permission {role} {permission}"))),
        );
        steps.push(step(&format!("role get {role}")));
    }
    for (user, roles) in [
        ("reader", &["reader"][..]),
        ("writer", &["writer"]),
        ("both", &["reader", "writer", "missing"]),
        ("all", &["everything"]),
        ("none", &[]),
    ] {
        steps.push(step(&format!("user add {user}:{user}")));
        steps.extend(roles.iter().map(|role| step(&format!("user grant-role {user} {role}"))));
    }
    steps.extend([
        step("user add reader:again"),
        step("role add reader"),
        step("user add free --no-password"),
        step("user add :x"),
        step("user get both"),
        step("user get both --detail"),
        step("user get both -w json"),
        step("role get writer -w json"),
        step("role revoke-permission writer own5 own7"),
        step("role revoke-permission writer own5 own7"),
        step("role grant-permission writer read own5 own7"),
        step("user revoke-role both late"),
        step("put shared/a 1"),
        step("put own 2"),
        step("put own3 3"),
        step("put other 4"),
        grant("mine", "lease grant 600"),
        grant("others", "lease grant 600"),
        step("put shared/leased x --lease={mine}"),
        step("put other/leased x --lease={others}"),
        step("user add root:root"),
        step("auth enable"),
    ]);
    steps
}

/// The commands that each user attempts.
fn attempts(user: &str) -> Vec<Step> {
    let lines = [
        "get shared/a",
        "get shared/ --prefix --keys-only",
        "get own",
        "get own2 own7 --keys-only",
        "get '' --prefix --count-only -w fields",
        "get other --consistency=s",
        "put shared/a again",
        "put own again --prev-kv",
        "put own x --lease={mine}",
        "put own x --lease={others}",
        "del own9 --prev-kv",
        "del shared/x shared/z",
        "lease timetolive {mine} --keys",
        "lease timetolive {others} --keys",
        "user get reader",
        "user get both",
        "role get reader",
        "user list",
    ];
    let as_user = |line: &str| format!("--user={user}:{user} {line}");
    let mut steps: Vec<Step> = lines.iter().map(|line| step(&as_user(line))).collect();
    for txn in [
        "\nget shared/a\n\nget own\n\n",
        "value(\"own\") = \"x\"\n\nput own y\n\nput own z\n\n",
        "\nput shared/a t\n\nget other\n\n",
        "version(\"other\") = \"0\"\n\n\n\n",
    ] {
        steps.push(with_stdin(&as_user("txn"), txn));
    }
    steps
}

/// Root-only operations, and the errors that other users get.
fn admin_steps() -> Vec<Step> {
    let root = |line: &str| step(&format!("--user=root:root {line}"));
    vec![
        step("get shared/a"),
        step("put shared/a x"),
        step("user list"),
        step("--user=reader:wrong get shared/a"),
        step("--user=nobody:x get shared/a"),
        step("--user=free:x get shared/a"),
        step("--user=reader --password=reader get shared/a"),
        root("get '' --prefix --keys-only"),
        root("user delete root"),
        root("role delete root"),
        root("user revoke-role root root"),
        root("role delete reader"),
        root("user get both"),
        step("--user=reader:reader get shared/a"),
        step("--user=writer:writer lease revoke {others}"),
        step("--user=writer:writer lease revoke {mine}"),
        root("lease revoke {others}"),
        root("user delete reader"),
        step("--user=reader:reader get shared/a"),
        root("compaction 3"),
        root("auth status"),
        step("auth disable"),
        root("auth disable"),
        step("get shared/a"),
        step("auth status"),
        root("get shared/a"),
    ]
}

#[test]
fn permissions_and_auth_errors_match_go_etcd() {
    compare_clusters_with(&["3.5.16"], &["--bcrypt-cost=4"], |program, go, ours, diffs| {
        let users = ["reader", "writer", "both", "none"];
        let attempts = users.into_iter().flat_map(attempts);
        for step in setup_steps().into_iter().chain(attempts).chain(admin_steps()) {
            diffs.compare(&step.to_string(), &go.run(program, &step), &ours.run(program, &step));
        }
    });
}
