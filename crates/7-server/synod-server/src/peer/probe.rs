//! Asks a member whether it is healthy. The peer port needs neither a user nor the client port's CA.

use std::time::Duration;

use synod_base::FormatVersion;
use synod_node::Member;
use tokio::time::timeout;

use super::dialer::Dialer;
use super::hello::{Hello, HelloAnswer, HelloRefusal, Local};
use super::link::exchange;

/// Whether the member has its data directory, and has applied all that the coordination group had committed
/// when it was asked. Release 761868b cannot tell, and counts as healthy if its event loop responds.
pub(crate) async fn is_healthy(dialer: &Dialer, local: Local, member: &Member) -> bool {
    let ask = |hello: Hello| async move {
        let mut stream = dialer.dial(&dialer.address(member.peer_urls.first()?)).await.ok()?;
        exchange(&mut stream, &hello).await.ok()
    };
    let probe = async {
        match ask(Hello::Probe { cluster: local.cluster, to: member.id }).await {
            Some(HelloAnswer::Refused(HelloRefusal::Malformed)) => matches!(
                ask(Hello::Join { format: FormatVersion::V3 }).await,
                Some(HelloAnswer::Members(answer)) if answer.cluster == local.cluster
            ),
            answer => answer == Some(HelloAnswer::Welcome),
        }
    };
    timeout(PROBE_TIMEOUT, probe).await.unwrap_or(false)
}

/// For connecting, TLS, and the member's linearizable read.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
