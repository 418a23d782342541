//! Finds the members, and reads the metrics of each twice.

use std::time::Duration;

use futures_util::future::join_all;
use synod::alerts::Scrape;
use synod::alerts::doctor::{Diagnostics, NodeDiagnostics};
use synod::client::{Access, Member};
use synod_base::address;

use super::within;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::http;

pub async fn examine(cluster: &Cluster) -> Result<Diagnostics, Failure> {
    let access = cluster.access.read()?;
    let (places, unknown) = find(cluster).await?;
    let page = |endpoint| within(cluster.timeout, metrics(endpoint, &access));
    let first = join_all(places.iter().map(|(endpoint, _)| page(endpoint))).await;
    let nodes = places.iter().zip(first).map(|((endpoint, member), first)| async {
        let pages = async {
            let first = first?;
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            Ok([first, page(endpoint).await?])
        };
        NodeDiagnostics { endpoint: endpoint.clone(), member: member.clone(), pages: pages.await }
    });
    let nodes = join_all(nodes).await;
    let unknown = unknown.filter(|_| nodes.iter().any(|node| node.pages.is_ok()));
    let unseen = unknown.map(|why| ("the members", why)).into_iter().collect();
    Ok(Diagnostics { nodes, unseen, ..Diagnostics::default() })
}

/// An endpoint, and who is there.
type Place = (String, Option<Member>);

/// Where to ask; and if the members are not known, why.
pub async fn find(cluster: &Cluster) -> Result<(Vec<Place>, Option<String>), Failure> {
    // It refuses a list without any.
    cluster.connect()?;
    let given = address::endpoints(&cluster.endpoints);
    let remotes = given.chunks(1).map(|one| cluster.connect_to(one));
    let remotes = remotes.collect::<Result<Vec<_>, _>>()?;
    let asked = remotes.iter().map(|remote| within(cluster.timeout, remote.known_members()));
    let answers = join_all(asked).await;
    let newest = answers.iter().flatten().max_by_key(|(header, _)| (header.term, header.revision));
    let Some((_, members)) = newest else {
        let places = given.into_iter().map(|endpoint| (endpoint, None)).collect();
        return Ok((places, answers.into_iter().find_map(Result::err)));
    };
    let place = |member: &Member| {
        // Through a tunnel a node is not reached where it says.
        let mut ids = answers.iter().map(|answer| answer.as_ref().map(|(header, _)| header.member));
        let reached = ids.position(|id| id == Ok(member.id)).map(|index| &given[index]);
        (reached.or(member.client_urls.first()).cloned().unwrap_or_default(), Some(member.clone()))
    };
    Ok((members.iter().map(place).collect(), None))
}

async fn metrics(endpoint: &str, access: &Access) -> Result<Scrape, String> {
    match http::ask(endpoint, "/metrics", access, None, MAX_METRICS_BYTES).await? {
        (status, page) if status.is_success() => Ok(Scrape(String::from_utf8_lossy(&page).into())),
        (status, _) => Err(format!("GET /metrics returned {status}")),
    }
}

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_METRICS_BYTES: usize = 4 * 1024 * 1024;
