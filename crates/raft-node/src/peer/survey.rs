//! Requests the state of several members repeatedly. An unresponsive one does not delay the others.

use super::{Hello, Purpose, Transport};
use consensus::NodeId;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Interval between the requests to one member.
const INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Survey {
    transport: Arc<Transport>,
    inquiries: JoinSet<(u64, Option<Hello>)>,
}

impl Transport {
    pub(crate) fn survey(self: &Arc<Self>, members: &BTreeSet<u64>) -> Survey {
        let mut survey = Survey { transport: self.clone(), inquiries: JoinSet::new() };
        members.iter().for_each(|&id| survey.inquire(id, Duration::ZERO));
        survey
    }
}

impl Survey {
    /// Returns a member with its response, or with `None` if it is unreachable.
    pub(crate) async fn next(&mut self) -> (u64, Option<Hello>) {
        let Some(Ok((id, hello))) = self.inquiries.join_next().await else {
            return std::future::pending().await;
        };
        self.inquire(id, INTERVAL);
        (id, hello)
    }

    fn inquire(&mut self, id: u64, delay: Duration) {
        let transport = self.transport.clone();
        self.inquiries.spawn(async move {
            tokio::time::sleep(delay).await;
            if id == transport.shared.options.id {
                return (id, Some(transport.hello()));
            }

            let dial = || transport.dial(NodeId(id), Purpose::Inquire);
            let dialed = match dial().await {
                // One timeout may be a pause of either process.
                Err(error) if error.kind() == ErrorKind::TimedOut => dial().await,
                dialed => dialed,
            };
            (id, dialed.ok().map(|(_, hello)| hello))
        });
    }
}
