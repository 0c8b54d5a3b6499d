//! The user options of tools that make their own connections.

use crate::args::options::{ConnectionArgs, TlsArgs};
use crate::connection::{Client, Policy};
use anyhow::{Result, ensure};
use clap::Args;
use std::{env, fmt};
use tonic::Response;
use tonic::codegen::http::HeaderValue;

/// `--user` and `--password`.
#[derive(Args, Clone, Default)]
pub struct UserArgs {
    /// Authenticate as this user [default: ETCDCTL_USER, or QUORATE_ZK_USER for ZooKeeper]
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub user: Option<String>,
    /// Password for --user; prompted for if omitted [default: ETCDCTL_PASSWORD, or
    /// QUORATE_ZK_PASSWORD for ZooKeeper]
    #[arg(long)]
    pub password: Option<String>,
}

pub(crate) const MISSING_USER: &str = "--password has no effect without --user";

impl UserArgs {
    /// Whether the command line has either option.
    pub fn is_given(&self) -> bool {
        self.user.is_some() || self.password.is_some()
    }

    /// Logs in to etcd. Returns no token without a user, or if the cluster has authentication
    /// disabled.
    pub async fn etcd_token(
        &self,
        endpoints: &[String],
        tls: &TlsArgs,
    ) -> Result<Option<HeaderValue>> {
        let user = self.user.clone().or_else(|| env::var("ETCDCTL_USER").ok());
        if user.is_none() {
            ensure!(!self.is_given(), MISSING_USER);
            return Ok(None);
        }
        let password = self.password.clone().or_else(|| env::var("ETCDCTL_PASSWORD").ok());
        let args = ConnectionArgs {
            endpoints: endpoints.to_vec(),
            tls: tls.clone(),
            user,
            password,
            ..Default::default()
        };
        let client = Client::new(&args, Policy::QUORATE)?;
        Ok(client.read(async |session| Ok(Response::new(session.token().cloned()))).await?)
    }
}

/// Omits the password.
impl fmt::Debug for UserArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserArgs").finish_non_exhaustive()
    }
}
