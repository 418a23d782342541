//! ApiVersions: the versions that this broker serves, and the features that all brokers have.

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{APIS, ErrorCode, RequestHeader};

use crate::session::{CloseReason, Session};
use crate::topics::broker_id;

impl Session<'_> {
    /// A newer request is answered in version 0, and the client asks again.
    pub async fn api_versions(
        &self,
        mut header: RequestHeader,
        body: Bytes,
        is_known: bool,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let has_features = is_known && header.version >= 3;
        let mut response =
            features(has_features && self.broker.router.has_format(FormatVersion::V4).await);
        response.versions.apis.extend(APIS.iter().map(|api| ApiVersion {
            key: api.key,
            min_version: 0,
            max_version: api.max_served_version(),
        }));
        if !is_known {
            (header.version, response.versions.error) = (0, ErrorCode::UNSUPPORTED_VERSION);
            response.versions.apis.retain(|api| api.key == header.api_key);
        } else if header.version >= 5 {
            response.versions.error =
                ErrorCode::of(&self.check_identity(header.decode_body(body)?));
        }
        Ok(header.encode_response::<ApiVersionsV5Request>(&response))
    }

    /// A client that finds another broker at an address returns to its bootstrap servers (KIP-1242).
    fn check_identity(&self, request: ApiVersionsV5Request) -> Result<(), ErrorCode> {
        ErrorCode::INVALID_REQUEST
            .unless(request.cluster_id.is_none() == (request.node_id == -1))?;
        let Some(cluster_id) = request.cluster_id else { return Ok(()) };
        let topics = self.broker.topics.cached();
        // The cluster's ID is unknown until the catalog has been read.
        let is_same_cluster = topics.revision.is_none() || topics.cluster_id == cluster_id;
        let is_same_node = request.node_id == broker_id(self.broker.options.node);
        ErrorCode::REBOOTSTRAP_REQUIRED.unless(is_same_cluster && is_same_node)
    }
}

fn features(is_upgraded: bool) -> FeaturesResponse {
    let mut response = FeaturesResponse { epoch: is_upgraded.into(), ..Default::default() };
    for (name, min_level, max_level) in FEATURES {
        response.supported.push(SupportedFeature { name: name.into(), min_level, max_level });
        let (name, level) = (name.into(), if is_upgraded { max_level } else { min_level });
        response.finalized.push(FinalizedFeature { name, min_level: level, max_level: level });
    }
    response
}

/// Each with its level in format 3 and in format 4. Tools show metadata level 25 as Kafka 4.0.
const FEATURES: [(&str, i16, i16); 3] =
    [("group.version", 1, 1), ("metadata.version", 25, 25), (TRANSACTION_VERSION, 1, 2)];
