//! A client that stays the same whichever server it is connected to: its session, its identities and its watches go with it.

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

/// How long to look for a server that serves.
const PATIENCE: Duration = Duration::from_secs(5);

/// What Java says when a connection is lost.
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

    /// A path as the servers know it.
    pub(super) fn whole(&self, path: &str) -> String {
        if path == "/" && !self.place.chroot.is_empty() {
            self.place.chroot.clone()
        } else {
            format!("{}{path}", self.place.chroot)
        }
    }

    /// A path as this client sees it.
    pub(super) fn seen_as<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.place.chroot).unwrap_or(path) {
            "" => "/",
            path => path,
        }
    }

    /// The connection, which is made if there is none. `path` is what it is needed for.
    pub(super) async fn connection(&mut self, path: &str) -> Result<&mut Connection, Failure> {
        if self.connection.is_none() {
            let connection = self.reconnect().await.map_err(|why| Failure::new(format!("{LOST} for {path}: {why}")))?;
            self.session = connection.session();
            self.connection = Some(connection);
            self.tell("SyncConnected")?;
        }
        Ok(self.connection.as_mut().expect("made above"))
    }

    async fn reconnect(&mut self) -> Result<Connection, String> {
        let mut connection = if self.session == Session::default() {
            connect(&self.reach).await?
        } else {
            match connect_after(&self.reach, SESSION, &self.session, self.seen).await {
                Ok(connection) => connection,
                // It may have expired.
                Err(_) => connect(&self.reach).await?,
            }
        };
        if let Some(renewal) = self.watches.renewal(self.seen) {
            let renewed = connection.request(opcode::SET_WATCHES2, RequestBody::SetWatches(renewal)).await;
            renewed.map_err(|_| "the watches cannot be set again".to_owned())?;
        }
        Ok(connection)
    }

    /// Prints the next event. Without a connection there is none.
    pub(super) async fn event(&mut self) -> Result<(), Failure> {
        let event = match &mut self.connection {
            Some(connection) => connection.event().await,
            None => pending().await,
        };
        match event {
            Ok(event) => self.print(&event),
            Err(_) => {
                self.lose()?;
                // The next command tells if no server serves.
                let _ = self.connection("/").await;
                Ok(())
            }
        }
    }

    /// Prints the events that came with an answer.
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

    /// In Java's words. After a lost connection the next command finds another server.
    pub(super) fn failure(&mut self, trouble: ClientError, path: &str) -> Failure {
        match trouble {
            ClientError::Refused(code) => Failure::new(show::error(code, path)),
            ClientError::Connection(why) => {
                let _ = self.lose();
                Failure::new(format!("{LOST} for {path}: {why}"))
            }
        }
    }

    /// Says who this client is, to each server.
    pub(super) async fn authenticate(&mut self, scheme: &str, credentials: &str) -> Result<(), Failure> {
        let connection = self.connection("/").await?;
        let done = connection.authenticate(scheme, Some(credentials.to_owned().into())).await;
        done.map_err(|trouble| self.failure(trouble, "/"))?;
        self.reach.auth.push(AuthCredentials { scheme: scheme.to_owned(), credentials: credentials.to_owned() });
        Ok(())
    }

    /// Ends the session.
    pub(super) async fn close(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.close().await;
        }
    }
}
