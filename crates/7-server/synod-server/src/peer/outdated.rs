//! Keeps the nodes of an older release out of a cluster whose format they cannot read.

use synod_base::FormatVersion;
use thiserror::Error;

use super::dialer::Dialer;
use super::error::DialError;
use super::hello::{Hello, HelloAnswer, HelloRefusal};
use super::link::exchange;

#[derive(Debug, Error)]
#[error(
    "the connecting node has format {node}, but the node that it contacted uses format {cluster}. If \
     it runs an older release, upgrade it and start it again. If the initial members were first \
     started with different releases, see docs/operations/upgrades.md"
)]
pub(super) struct OutdatedNode {
    node: FormatVersion,
    cluster: FormatVersion,
}

impl OutdatedNode {
    /// In a form that older releases can show.
    pub(super) fn to_answer(&self) -> HelloAnswer {
        HelloAnswer::Refused(HelloRefusal::MembersUnchanged(self.to_string()))
    }
}

pub(super) fn check_format(
    node: FormatVersion,
    cluster: FormatVersion,
) -> Result<(), OutdatedNode> {
    if node >= cluster { Ok(()) } else { Err(OutdatedNode { node, cluster }) }
}

/// Sends a hello, and repeats it in its older forms while the peer does not know it.
pub(super) async fn ask_any_version(
    dialer: &Dialer,
    url: &str,
    mut hello: Hello,
) -> Result<HelloAnswer, DialError> {
    loop {
        let answer = ask_once(dialer, url, &hello).await?;
        if answer != HelloAnswer::Refused(HelloRefusal::Malformed) || !hello.downgrade() {
            return Ok(answer);
        }
    }
}

async fn ask_once(dialer: &Dialer, url: &str, hello: &Hello) -> Result<HelloAnswer, DialError> {
    exchange(&mut dialer.dial(&dialer.address(url)).await?, hello).await
}
