//! The properties of an xDS client that change the resources it gets.

use synod_proto::xds::Node;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Profile {
    pub(super) zone: String,
    pub(super) is_envoy: bool,
    /// Without ADS: the cluster in the client's bootstrap file that leads to Synod.
    pub(super) xds_cluster: Option<String>,
}

impl Profile {
    pub(super) fn of(node: Node, is_aggregated: bool) -> Self {
        let named = node.metadata.unwrap_or_default().fields.remove("xds_cluster");
        let cluster = named.map_or_else(|| DEFAULT_XDS_CLUSTER.into(), |name| name.string_value);
        Profile {
            zone: node.locality.unwrap_or_default().zone,
            is_envoy: node.user_agent_name == "envoy",
            xds_cluster: (!is_aggregated).then_some(cluster),
        }
    }
}

const DEFAULT_XDS_CLUSTER: &str = "synod-xds";
