//! The manual's procedure for a deleted Kubernetes namespace selects exactly that namespace's keys.

use super::plans::execute;
use super::{TIMEOUT, archived_point, single};
use crate::harness::Product;
use crate::support::pages::{Shell, page};

const SHOP: [&str; 5] = [
    "/registry/example.com/widgets/shop/a",
    "/registry/namespaces/shop",
    "/registry/pods/shop/web",
    "/registry/services/endpoints/shop/web",
    "/registry/services/specs/shop/web",
];
/// A namespace whose name is also a part of every service's key.
const SPECS: [&str; 2] = ["/registry/namespaces/specs", "/registry/services/specs/specs/web"];
const OTHERS: [&str; 9] = [
    "/registry/clusterrolebindings/shop",
    "/registry/example.com/clusterwidgets/shop",
    "/registry/example.com/shop/cluster-scoped",
    "/registry/example.com/shop/payments/a",
    "/registry/namespaces/shop-test",
    "/registry/pods/shop-test/web",
    "/registry/pods/workshop/web",
    "/registry/rolebindings/payments/shop",
    "/registry/services/specs/payments/web",
];

#[test]
fn procedure_recovers_one_namespace() {
    single(Product::Etcd).run(|cluster| {
        let mut client = cluster.client(0, TIMEOUT);
        [&SHOP[..], &SPECS, &OTHERS]
            .concat()
            .into_iter()
            .for_each(|key| assert!(client.put(key, b"object".to_vec())));
        let point = archived_point(&cluster);
        let url = &cluster.archive.as_ref().unwrap().url;
        let variables = format!("ETCDCTL_ENDPOINTS={}", cluster.addresses[0]);

        for (namespace, keys) in [("shop", &SHOP[..]), ("specs", &SPECS)] {
            cluster.run(0, "del --prefix /registry/");
            follow_manual(url, namespace, &point, &variables);
            assert_eq!(
                cluster
                    .run(0, "get --prefix /registry/ --keys-only")
                    .split_whitespace()
                    .collect::<Vec<_>>(),
                keys
            );
        }
    });
}

/// Runs the procedure's commands, and then the one that they print. `point` is an option, and
/// `variables` set the connection.
pub fn follow_manual(url: &str, namespace: &str, point: &str, variables: &str) {
    let page = page("backup.md");
    let section = page
        .split("\n#")
        .find(|section| section.starts_with("## Recover a Kubernetes namespace"))
        .unwrap();
    let commands = section
        .lines()
        .filter_map(|line| line.strip_prefix("       "))
        .collect::<Vec<_>>()
        .join("\n");
    let commands = commands
        .replace("s3://backups/prod", url)
        .replace("=shop", &format!("={namespace}"))
        .replace("--to-time $TIME", point);

    let shell = Shell::open("");
    let plan = execute(&shell, &format!("export {variables}\n{commands}")).unwrap();
    println!("{plan}");
    execute(&shell, &format!("export {variables}\n{}", plan.lines().last().unwrap())).unwrap();
}
