//! The destination of a continuous backup.

use crate::harness::process::Process;
use crate::support::{free_ports, network, peer, quorate_binary, wait};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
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

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ArchiveKind {
    Directory,
    /// A SeaweedFS server, with credentials and server-side encryption. Uploads share the members'
    /// links.
    S3,
}

pub struct Archive {
    kind: ArchiveKind,
    pub url: String,
    /// The binary that runs `quorate backup`.
    pub reader: PathBuf,
    ip: String,
    ports: Vec<u16>,
    server: Option<Process>,
    dir: TempDir,
}

impl Archive {
    pub fn start(kind: ArchiveKind) -> Archive {
        // Where the members' disk is nearly full, an archive on it would leave it to them.
        let dir = if kind == ArchiveKind::Directory {
            TempDir::new_in("/dev/shm").or_else(|_| TempDir::new())
        } else {
            TempDir::new()
        };
        let dir = dir.expect("create temp dir");
        let url = dir.path().join("archive").display().to_string();
        let ip = if network::is_isolated() { network::client_ip() } else { "127.0.0.1".to_owned() };
        let mut archive = Archive {
            kind,
            url,
            reader: quorate_binary(),
            ip,
            ports: free_ports(PORT_FLAGS.len()),
            server: None,
            dir,
        };

        if kind == ArchiveKind::S3 {
            archive.url = "s3://bucket/cluster/a".to_owned();
            archive.set_reachable(true);
            let mut create = Command::new("curl");
            create.args([
                "-sf",
                "-X",
                "PUT",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "--user",
                "id:secret",
            ]);
            create.arg(format!("{}/bucket", archive.endpoint()));
            wait("the bucket", || create.output().expect("run curl").status.success());
        }
        archive
    }

    /// Every AWS address is this server's.
    pub fn environment(&self) -> Vec<(String, String)> {
        let endpoint = self.endpoint();
        let variables = [
            ("AWS_ENDPOINT_URL", &endpoint[..]),
            ("AWS_ENDPOINT_URL_STS", &endpoint[..]),
            ("AWS_METADATA_ENDPOINT", &endpoint[..]),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &endpoint[..]),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("NO_PROXY", &self.ip[..]),
            ("no_proxy", &self.ip[..]),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_SERVER_SIDE_ENCRYPTION", "AES256"),
        ];
        variables
            .iter()
            .filter(|_| self.kind == ArchiveKind::S3)
            .map(|&(name, value)| (name.into(), value.into()))
            .collect()
    }

    pub fn set_reachable(&mut self, is_reachable: bool) {
        let away = self.dir.path().join("away");
        match self.kind {
            ArchiveKind::Directory if is_reachable => {
                fs::rename(away, &self.url).expect("move the archive back")
            }
            ArchiveKind::Directory => fs::rename(&self.url, away).expect("move the archive away"),
            ArchiveKind::S3 => self.server = is_reachable.then(|| self.spawn_server()),
        }
    }

    fn endpoint(&self) -> String {
        format!("http://{}:{}", self.ip, self.ports[0])
    }

    fn spawn_server(&self) -> Process {
        fs::write(self.dir.path().join("s3.json"), IDENTITIES).expect("write the identities");
        let mut command =
            Command::new(peer("seaweedfs-4.18/env/bin/weed").expect("SeaweedFS is installed"));
        command.args([
            "server",
            "-dir=.",
            "-ip",
            &self.ip,
            "-ip.bind",
            &self.ip,
            "-s3",
            "-s3.config=s3.json",
        ]);
        command.args([
            "-s3.port.iceberg=0",
            "-master.telemetry=false",
            "-master.volumeSizeLimitMB=64",
            "-volume.max=100",
        ]);
        command
            .args(PORT_FLAGS.iter().zip(&self.ports).map(|(flag, port)| format!("-{flag}={port}")));
        Process::spawn(command.current_dir(self.dir.path()))
    }
}
