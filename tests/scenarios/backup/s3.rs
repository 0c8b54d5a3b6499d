//! A SeaweedFS server on loopback, with credentials and server-side encryption.

use super::Archive;
use crate::support::free_ports;
use crate::support::{peer, wait};
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const PORT_FLAGS: [&str; 8] = [
    "s3.port",
    "s3.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
];
const IDENTITIES: &str = r#"{"identities": [
    {"name": "backup", "credentials": [{"accessKey": "id", "secretKey": "secret"}], "actions": ["Admin", "Read", "List", "Write"]}
]}"#;

pub struct S3Server {
    dir: TempDir,
    ports: Vec<u16>,
    endpoint: String,
    process: Option<Child>,
}

impl S3Server {
    pub fn start() -> S3Server {
        let (dir, ports) = (TempDir::new().unwrap(), free_ports(PORT_FLAGS.len()));
        fs::write(dir.path().join("s3.json"), IDENTITIES).unwrap();
        let mut server = S3Server { dir, endpoint: format!("http://127.0.0.1:{}", ports[0]), ports, process: None };
        server.set_reachable(true);
        let mut create = Command::new("curl");
        create.args(["-sf", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "id:secret"]);
        create.arg(format!("{}/bucket", server.endpoint)).stdout(Stdio::null());
        wait("the bucket", || create.status().unwrap().success());
        server
    }
}

impl Archive for S3Server {
    fn url(&self) -> String {
        "s3://bucket/cluster/a".to_owned()
    }

    fn environment(&self) -> Vec<(&str, &str)> {
        vec![
            ("AWS_ENDPOINT_URL", &self.endpoint),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_SERVER_SIDE_ENCRYPTION", "AES256"),
        ]
    }

    fn set_reachable(&mut self, is_reachable: bool) {
        if let Some(mut process) = self.process.take() {
            process.kill().and_then(|()| process.wait()).unwrap();
        }
        if is_reachable {
            let mut command = Command::new(peer("seaweedfs-4.18/env/bin/weed").expect("SeaweedFS is installed"));
            command.args([
                "server",
                "-dir=.",
                "-ip=127.0.0.1",
                "-ip.bind=127.0.0.1",
                "-s3",
                "-s3.config=s3.json",
                "-s3.port.iceberg=0",
            ]);
            command.args(["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100"]);
            command.args(PORT_FLAGS.iter().zip(&self.ports).map(|(flag, port)| format!("-{flag}={port}")));
            let log = File::create(self.dir.path().join("log")).unwrap();
            self.process = Some(command.current_dir(self.dir.path()).stdout(Stdio::null()).stderr(log).spawn().unwrap());
        }
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.set_reachable(false);
    }
}
