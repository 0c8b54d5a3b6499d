//! A blocking client for tools that read and write many nodes. It pipelines the requests, and
//! retries them across elections.

use crate::connect_string::ConnectString;
use crate::options::ConnectionArgs;
use crate::tree::{ServerReply, TreeClient};
use anyhow::{Context, Result, anyhow};
use clap::{Args, FromArgMatches};
use tokio::runtime::{Builder, Runtime};
use znodes::{QueryOp, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

/// The outer error of a request means that no server is available.
pub struct BatchClient {
    tree: TreeClient,
    servers: String,
    has_credentials: bool,
    runtime: Runtime,
}

impl BatchClient {
    /// Connects with the options and the environment variables of `quorate zk`. Kerberos settings
    /// may re-execute the process.
    pub fn connect(arguments: &[String]) -> Result<BatchClient> {
        let parser = ConnectionArgs::augment_args(
            clap::Command::new("quorate").no_binary_name(true).disable_help_flag(true),
        );
        let parsed = parser
            .try_get_matches_from(arguments)
            .and_then(|matches| ConnectionArgs::from_arg_matches(&matches));
        let args = parsed.map_err(|error| {
            anyhow!("{}", error.to_string().trim_start_matches("error: ").trim_end())
        })?;
        let args = args.with_variables()?.load()?;
        let has_credentials = args.digest.is_some()
            || args.security.sasl.is_some()
            || args.auth.iter().any(|auth| auth.scheme == "digest");

        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("cannot start the async runtime")?;
        let connect_string =
            ConnectString { servers: crate::servers(&args), chroot: String::new() };
        let tree = runtime.block_on(TreeClient::open(&connect_string, &args))?;

        // A server that requires SASL grants the session, and rejects its first request.
        let mut client =
            BatchClient { tree, servers: connect_string.to_string(), has_credentials, runtime };
        client.sync()?;
        Ok(client)
    }

    /// The comma-separated servers.
    pub fn servers(&self) -> &str {
        &self.servers
    }

    /// Whether the client authenticates with a digest or SASL, so that its ACLs can use the `auth`
    /// scheme.
    pub fn has_credentials(&self) -> bool {
        self.has_credentials
    }

    /// Waits until the server has caught up with its leader.
    pub fn sync(&mut self) -> Result<()> {
        let reply = self.read_all([QueryOp::Sync { path: Some("/".to_owned()) }])?.remove(0);
        reply.map(drop).map_err(|error| anyhow!(error.message()))
    }

    pub fn read_all(&mut self, ops: impl IntoIterator<Item = QueryOp>) -> Result<Vec<ServerReply>> {
        let mut calls: Vec<_> =
            ops.into_iter().map(|op| RequestWithHeader::read(0, op, false)).collect();
        self.runtime.block_on(self.tree.send_batch(&mut calls))
    }

    /// After a connection loss, all writes are sent again.
    pub fn write_all(
        &mut self,
        ops: impl IntoIterator<Item = WriteOp>,
    ) -> Result<Vec<ServerReply>> {
        let mut calls: Vec<_> = ops.into_iter().map(|op| RequestWithHeader::write(0, op)).collect();
        self.runtime.block_on(self.tree.send_batch(&mut calls))
    }

    /// Raises a node's sequence counter by at least `lag`. The inner error is the server's
    /// rejection.
    pub fn raise_counter(&mut self, path: &str, lag: u32) -> Result<Result<()>> {
        self.runtime.block_on(crate::copy::raise_counter(&mut self.tree, path, lag, || ()))
    }

    /// Closes the session.
    pub fn close(self) {
        self.runtime.block_on(self.tree.close());
    }
}
