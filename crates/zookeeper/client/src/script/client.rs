//! A client that keeps its session, credentials and watches across reconnects.

use super::watches::Watches;
use super::{Failure, say, show};
use crate::connect_string::ConnectString;
use crate::connection::{ClientError, Connection, Session, WatchNotification};
use crate::encryption::ZkTlsArgs;
use crate::options::{AuthCredentials, ConnectionArgs};
use crate::{SESSION, connect, connect_after};
use std::future::pending;
use std::time::Duration;
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

/// Timeout for finding an available server.
const PATIENCE: Duration = Duration::from_secs(5);

/// Java's message for a lost connection.
const LOST: &str = "KeeperErrorCode = ConnectionLoss";

pub(super) struct Client {
    pub(super) place: ConnectString,
    reach: ConnectionArgs,
    connection: Option<Connection>,
    session: Session,
    seen: i64,
    pub(super) watches: Watches,
    /// Whether events are printed.
    pub(super) prints_events: bool,
}

impl Client {
    pub(super) fn new(place: ConnectString) -> Client {
        let servers = place.servers.clone();
        Client {
            place,
            reach: ConnectionArgs {
                servers,
                digest: None,
                auth: Vec::new(),
                json: false,
                timeout: PATIENCE,
                encryption: ZkTlsArgs::default(),
            },
            connection: None,
            session: Session::default(),
            seen: 0,
            watches: Watches::default(),
            prints_events: true,
        }
    }

    /// Prepends the chroot.
    pub(super) fn whole(&self, path: &str) -> String {
        if path == "/" && !self.place.chroot.is_empty() {
            self.place.chroot.clone()
        } else {
            format!("{}{path}", self.place.chroot)
        }
    }

    /// Strips the chroot.
    pub(super) fn seen_as<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.place.chroot).unwrap_or(path) {
            "" => "/",
            path => path,
        }
    }

    /// Returns the connection, connecting first if needed. `path` is only used in the error message.
    pub(super) async fn connection(&mut self, path: &str) -> Result<&mut Connection, Failure> {
        if self.connection.is_none() {
            let connection = self.reconnect().await.map_err(|why| Failure::new(format!("{LOST} for {path}: {why}")))?;
            self.session = connection.session();
            self.connection = Some(connection);
            self.tell("SyncConnected")?;
        }
        Ok(self.connection.as_mut().expect("connected above"))
    }

    async fn reconnect(&mut self) -> Result<Connection, String> {
        let mut connection = if self.session == Session::default() {
            connect(&self.reach).await?
        } else {
            match connect_after(&self.reach, SESSION, &self.session, self.seen).await {
                Ok(connection) => connection,
                // The session may have expired.
                Err(_) => connect(&self.reach).await?,
            }
        };
        if let Some(renewal) = self.watches.renewal(self.seen) {
            let renewed = connection.request(opcode::SET_WATCHES2, RequestBody::SetWatches(renewal)).await;
            renewed.map_err(|_| "cannot restore watches after reconnecting".to_owned())?;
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
                self.lose()?;
                // If no server is available, the next command reports it.
                let _ = self.connection("/").await;
                Ok(())
            }
        }
    }

    /// Prints the events received while waiting for a reply.
    pub(super) fn print_events(&mut self) -> Result<(), Failure> {
        let events: Vec<WatchNotification> =
            self.connection.as_mut().map(|connection| connection.events_at_hand().collect()).unwrap_or_default();
        events.iter().try_for_each(|event| self.print(event))
    }

    fn print(&mut self, event: &WatchNotification) -> Result<(), Failure> {
        self.watches.fire(event.event, &event.path);
        if self.prints_events { say(&show::event(event.event, self.seen_as(&event.path), event.zxid)) } else { Ok(()) }
    }

    fn tell(&self, state: &str) -> Result<(), Failure> {
        if self.prints_events { say(&show::state(state)) } else { Ok(()) }
    }

    fn lose(&mut self) -> Result<(), Failure> {
        if let Some(connection) = self.connection.take() {
            self.seen = connection.seen();
            self.tell("Disconnected")?;
        }
        Ok(())
    }

    /// Converts an error to Java's message. After a connection loss, the next command reconnects.
    pub(super) fn failure(&mut self, trouble: ClientError, path: &str) -> Failure {
        match trouble {
            ClientError::Refused(code) => Failure::new(show::error(code, path)),
            ClientError::Connection(why) => {
                let _ = self.lose();
                Failure::new(format!("{LOST} for {path}: {why}"))
            }
        }
    }

    /// Authenticates, and saves the credentials for reconnects.
    pub(super) async fn authenticate(&mut self, scheme: &str, credentials: &str) -> Result<(), Failure> {
        let connection = self.connection("/").await?;
        let done = connection.authenticate(scheme, Some(credentials.to_owned().into())).await;
        done.map_err(|trouble| self.failure(trouble, "/"))?;
        self.reach.auth.push(AuthCredentials { scheme: scheme.to_owned(), credentials: credentials.to_owned() });
        Ok(())
    }

    /// Closes the session.
    pub(super) async fn close(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.close().await;
        }
    }
}
