//! A recreated ZooKeeper queue gives the names of archived jobs to other nodes.

use super::{archived_point, command, group, recover, recover_partly, run_all, single, value};
use crate::harness::Product;
use crate::support::stderr_text;
use serde_json::json;

const JOBS: [&str; 3] = ["/jobs/job-0000000000", "/jobs/job-0000000001", "/jobs/job-0000000002"];

#[test]
fn new_jobs_are_kept_and_the_archived_ones_are_reported() {
    single(Product::ZooKeeper).run(|cluster| {
        let [first_file, second_file, third_file] = JOBS.map(|job| format!("{job}/file"));
        run_all(
            &cluster,
            &[
                "create /jobs",
                "create -s /jobs/job- old",
                "create -s /jobs/job- same",
                "create -s /jobs/job- old",
            ],
        );
        for file in [&first_file, &second_file, &third_file] {
            cluster.run(0, &format!("create {file} old"));
        }
        let point = archived_point(&cluster);
        run_all(
            &cluster,
            &[
                "rm -r /jobs",
                "create /jobs",
                "create -s /jobs/job- new",
                "create -s /jobs/job- same",
            ],
        );
        cluster.run(0, &format!("create {first_file} new"));

        let output = command(&cluster, &[0], &format!("/jobs {point}")).output().unwrap();
        assert!(!String::from_utf8_lossy(&output.stdout).contains("--overwrite"), "{output:?}");
        let recovered = recover_partly(&cluster, 0, &format!("/jobs {point} --yes --overwrite"));
        assert_eq!(recovered["plan"]["name_taken"], group(&[JOBS[0], &first_file, &second_file]));
        assert_eq!(recovered["plan"]["unconfirmed"], group(&[JOBS[1]]));
        assert_eq!(recovered["result"], json!({"created": group(&[JOBS[2], &third_file])}));

        // The same holds for a selection below such a name.
        let output = command(&cluster, &[0], &format!("{first_file} {point} --yes --overwrite"))
            .output()
            .unwrap();
        assert!(
            output.status.code() == Some(3) && !stderr_text(&output).contains("--overwrite"),
            "{output:?}"
        );
        assert_eq!(
            [JOBS[0], &first_file, &second_file].map(|path| value(&cluster, 0, path)),
            ["new", "new", ""]
        );

        run_all(&cluster, &[&format!("rm -r {}", JOBS[0]), &format!("rm {}", JOBS[1])]);
        recover(&cluster, 0, &format!("{} {} {point} --yes", JOBS[0], JOBS[1]));
        assert_eq!(
            [JOBS[0], &first_file, &second_file].map(|path| value(&cluster, 0, path)),
            ["old"; 3]
        );
    });
}

#[test]
fn changed_job_can_be_overwritten() {
    single(Product::ZooKeeper).run(|cluster| {
        run_all(
            &cluster,
            &["create /jobs", "create -s /jobs/job- old", "create -s /jobs/job- old"],
        );
        let point = archived_point(&cluster);
        cluster.run(0, &format!("set {} damaged", JOBS[0]));

        let result = &recover(&cluster, 0, &format!("/jobs {point} --yes --overwrite"))["result"];
        assert_eq!(*result, json!({"overwritten": group(&[JOBS[0]])}));
    });
}
