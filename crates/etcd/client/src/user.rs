//! The user options of tools that make their own connections.

use crate::args::options::{ConnectionArgs, TlsArgs};
use crate::connection::{Client, Policy};
use crate::password;
use clap::Args;
use std::{env, fmt};
use tonic::Response;
use tonic::codegen::http::HeaderValue;

/// `--user` and `--password`.
#[derive(Args, Clone, Default)]
pub struct UserArgs {
    /// Authenticate as this user [default for etcd: ETCDCTL_USER]
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    user: Option<String>,
    /// Password for --user; prompted for if omitted [default for etcd: ETCDCTL_PASSWORD]
    #[arg(long)]
    password: Option<String>,
}

const MISSING_USER: &str = "--password has no effect without --user";

impl UserArgs {
    /// Whether the command line has either option.
    pub fn is_given(&self) -> bool {
        self.user.is_some() || self.password.is_some()
    }

    /// Logs in to etcd. Returns no token without a user, or if the cluster has authentication disabled.
    pub async fn etcd_token(&self, endpoints: &[String], tls: &TlsArgs) -> Result<Option<HeaderValue>, String> {
        let user = self.user.clone().or_else(|| env::var("ETCDCTL_USER").ok());
        if user.is_none() {
            return if self.is_given() { Err(MISSING_USER.to_owned()) } else { Ok(None) };
        }
        let password = self.password.clone().or_else(|| env::var("ETCDCTL_PASSWORD").ok());
        let args = ConnectionArgs { endpoints: endpoints.to_vec(), tls: tls.clone(), user, password, ..Default::default() };
        let client = Client::new(&args, Policy::QUORATE).map_err(|error| error.message)?;
        client.read(async |session| Ok(Response::new(session.token().cloned()))).await.map_err(|error| error.message)
    }

    /// Returns `NAME:PASSWORD` for ZooKeeper's digest scheme.
    pub fn digest(&self) -> Result<Option<String>, String> {
        Ok(match (&self.user, &self.password) {
            (None, None) => None,
            (None, Some(_)) => return Err(MISSING_USER.to_owned()),
            (Some(user), Some(password)) => Some(format!("{user}:{password}")),
            (Some(user), None) if user.contains(':') => Some(user.clone()),
            (Some(user), None) => Some(format!("{user}:{}", password::read("Password: ").map_err(|error| error.message)?)),
        })
    }
}

/// Omits the password.
impl fmt::Debug for UserArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserArgs").finish_non_exhaustive()
    }
}
