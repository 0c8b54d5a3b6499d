//! Requests the metadata of other members once, without introducing this one. The peers therefore
//! store nothing.

use super::{Connection, Hello, Purpose, Request, Security};
use crate::Options;
use std::collections::BTreeMap;
use std::io;
use tokio::task::JoinSet;

/// Returns the response from each address, by the id of the member that is expected there.
pub(crate) async fn inquire<'a>(
    options: &Options,
    security: &Security,
    addresses: impl IntoIterator<Item = (u64, &'a str)>,
) -> BTreeMap<u64, io::Result<Hello>> {
    let mut inquiries = JoinSet::new();
    for (id, address) in addresses {
        let options = options.clone();
        let security = security.clone();
        let address = address.to_owned();
        inquiries.spawn(async move {
            let request = Request { to: id, purpose: Purpose::Inquire, caller: None };
            (
                id,
                Connection::dial(&security, &options, &address, &request)
                    .await
                    .map(|(_, hello)| hello),
            )
        });
    }
    inquiries.join_all().await.into_iter().collect()
}
