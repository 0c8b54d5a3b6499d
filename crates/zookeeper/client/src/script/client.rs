//! A client that keeps its session, credentials and watches across reconnects.

use super::watches::Watches;
use super::{Failure, print_stdout, show};
use crate::connect_string::ConnectString;
use crate::connection::{ClientError, ConnectError, Connection, Session, WatchNotification};
use crate::options::{AuthCredentials, ConnectionArgs};
use crate::security::Security;
use crate::tree::{RECONNECT_TIMEOUT, Reconnect};
use crate::{SESSION_TIMEOUT, connect_after};
use anyhow::anyhow;
use std::future::pending;
use std::time::{Duration, Instant};
use znodes::ErrorCode;
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

/// Timeout for finding an available server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Java's message for a lost connection.
const CONNECTION_LOSS: &str = "KeeperErrorCode = ConnectionLoss";

pub(super) struct Client {
    pub(super) connect_string: ConnectString,
    connection_args: ConnectionArgs,
    connection: Option<Connection>,
    session: Session,
    last_zxid: i64,
    pub(super) watches: Watches,
    /// Whether events are printed.
    pub(super) prints_events: bool,
}

impl Client {
    pub(super) fn new(connect_string: ConnectString, security: Security) -> Client {
        let servers = connect_string.servers.clone();
        Client {
            connect_string,
            connection_args: ConnectionArgs {
                servers,
                security,
                timeout: Some(SESSION_TIMEOUT),
                reconnect_timeout: Some(CONNECT_TIMEOUT),
                ..ConnectionArgs::default()
            },
            connection: None,
            session: Session::default(),
            last_zxid: 0,
            watches: Watches::default(),
            prints_events: true,
        }
    }

    pub(super) fn security(&self) -> &Security {
        &self.connection_args.security
    }

    /// Prepends the chroot.
    pub(super) fn server_path(&self, path: &str) -> String {
        if path == "/" && !self.connect_string.chroot.is_empty() {
            self.connect_string.chroot.clone()
        } else {
            format!("{}{path}", self.connect_string.chroot)
        }
    }

    /// Strips the chroot.
    pub(super) fn client_path<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.connect_string.chroot).unwrap_or(path) {
            "" => "/",
            path => path,
        }
    }

    /// Returns the connection, connecting first if needed. `path` is only used in the error
    /// message.
    pub(super) async fn connection(&mut self, path: &str) -> Result<&mut Connection, Failure> {
        if self.connection.is_none() {
            let connection = match self.reconnect().await {
                Ok(connection) => connection,
                Err(ConnectError::Unavailable(reason)) => {
                    return Err(Failure::new(format!("{CONNECTION_LOSS} for {path}: {reason}")));
                }
                Err(ConnectError::AuthFailed(reason)) => {
                    self.print_state("AuthFailed")?;
                    return Err(Failure::new(format!(
                        "{}: {reason}",
                        show::error(ErrorCode::AuthFailed.number(), path)
                    )));
                }
            };
            self.on_connected(connection)?;
        }
        Ok(self.connection.as_mut().expect("connected above"))
    }

    fn on_connected(&mut self, connection: Connection) -> Result<(), Failure> {
        self.session = connection.session();
        self.connection = Some(connection);
        self.print_state("SyncConnected")?;
        if self.security().sasl.is_some() {
            self.print_state("SaslAuthenticated")?;
        }
        Ok(())
    }

    async fn reconnect(&mut self) -> Result<Connection, ConnectError> {
        let mut connection = match connect_after(
            &self.connection_args,
            SESSION_TIMEOUT,
            &self.session,
            self.last_zxid,
        )
        .await
        {
            // The session may have expired.
            Err(ConnectError::Unavailable(_)) if self.session != Session::default() => {
                connect_after(&self.connection_args, SESSION_TIMEOUT, &Session::default(), 0)
                    .await?
            }
            result => result?,
        };
        if let Some(renewal) = self.watches.renewal(self.last_zxid) {
            let renewed =
                connection.request(opcode::SET_WATCHES2, RequestBody::SetWatches(renewal)).await;
            renewed.map_err(|_| {
                ConnectError::Unavailable("cannot restore watches after reconnecting".to_owned())
            })?;
        }
        Ok(connection)
    }

    /// Waits for the next event and prints it. Never completes while disconnected.
    pub(super) async fn event(&mut self) -> Result<(), Failure> {
        let event = match &mut self.connection {
            Some(connection) => connection.event().await,
            None => pending().await,
        };
        match event {
            Ok(event) => self.print(&event),
            Err(_) => {
                self.disconnect()?;
                // If no server is available, the next command reports it.
                let _ = self.connection("/").await;
                Ok(())
            }
        }
    }

    /// Prints the events received while waiting for a reply.
    pub(super) fn print_events(&mut self) -> Result<(), Failure> {
        let events: Vec<WatchNotification> = self
            .connection
            .as_mut()
            .map(|connection| connection.drain_events().collect())
            .unwrap_or_default();
        events.iter().try_for_each(|event| self.print(event))
    }

    fn print(&mut self, event: &WatchNotification) -> Result<(), Failure> {
        self.watches.fire(event.event, &event.path);
        if self.prints_events {
            print_stdout(&show::event(event.event, self.client_path(&event.path), event.zxid))
        } else {
            Ok(())
        }
    }

    fn print_state(&self, state: &str) -> Result<(), Failure> {
        if self.prints_events { print_stdout(&show::state(state)) } else { Ok(()) }
    }

    fn disconnect(&mut self) -> Result<(), Failure> {
        if let Some(connection) = self.connection.take() {
            self.last_zxid = connection.last_zxid();
            self.print_state("Disconnected")?;
        }
        Ok(())
    }

    /// Converts an error to Java's message. After a connection loss, the next command reconnects.
    pub(super) fn failure(&mut self, error: ClientError, path: &str) -> Failure {
        match error {
            ClientError::Rejected(code) => Failure::new(show::error(code, path)),
            ClientError::Connection(reason) => {
                let _ = self.disconnect();
                Failure::new(format!("{CONNECTION_LOSS} for {path}: {reason}"))
            }
        }
    }

    /// Authenticates, and saves the credentials for reconnects.
    pub(super) async fn authenticate(
        &mut self,
        scheme: &str,
        credentials: &str,
    ) -> Result<(), Failure> {
        let connection = self.connection("/").await?;
        let result = connection.authenticate(scheme, Some(credentials.to_owned().into())).await;
        result.map_err(|error| self.failure(error, "/"))?;
        self.connection_args.auth.push(AuthCredentials {
            scheme: scheme.to_owned(),
            credentials: credentials.to_owned(),
        });
        Ok(())
    }

    /// Closes the session.
    pub(super) async fn close(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.close().await;
        }
    }
}

impl Reconnect for Client {
    async fn current_or_new(&mut self) -> anyhow::Result<&mut Connection> {
        let started = Instant::now();
        while self.connection.is_none() {
            match self.reconnect().await {
                Ok(connection) => {
                    self.on_connected(connection).map_err(|failure| anyhow!(failure.message))?
                }
                Err(ConnectError::Unavailable(_)) if started.elapsed() < RECONNECT_TIMEOUT => {}
                Err(error) => return Err(anyhow!(error.message())),
            }
        }
        Ok(self.connection.as_mut().expect("connected above"))
    }

    fn abandon(&mut self) {
        // If standard output is closed, the next output reports it.
        let _ = self.print_events();
        let _ = self.disconnect();
    }
}
