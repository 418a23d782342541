//! Checks that all of `--endpoints` belong to one cluster. The other checks examine only one.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use synod::alerts::doctor::Finding;
use synod_base::address;

use super::within;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;

pub(super) async fn examine(cluster: &Cluster) -> Result<Option<Finding>, Failure> {
    let given = address::endpoints(&cluster.endpoints);
    let remotes = given.chunks(1).map(|one| cluster.connect_to(one));
    let remotes = remotes.collect::<Result<Vec<_>, _>>()?;
    let asked = remotes.iter().map(|remote| within(cluster.timeout, remote.known_members()));
    let mut endpoints_by_cluster = BTreeMap::<u64, Vec<&str>>::new();
    for (endpoint, answer) in given.iter().zip(join_all(asked).await) {
        // The check of the nodes reports a member that does not answer.
        if let Ok((header, _)) = answer {
            endpoints_by_cluster.entry(header.cluster.0).or_default().push(endpoint);
        }
    }
    let clusters = Vec::from_iter(endpoints_by_cluster.values().map(|some| some.join(", ")));
    Ok((clusters.len() > 1).then(|| Finding {
        is_problem: true,
        what: format!("The endpoints belong to different clusters: {}.", clusters.join("; ")),
        advice:
            "Clients with these endpoints read and write either one, and this report covers only \
                 one. Before you remove any member, find out which has your data. Stop the others."
                .into(),
    }))
}
