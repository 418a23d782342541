//! The etcd v3 schema (and gRPC's health check and xDS), as Rust types, clients and servers.
//!
//! Generated from `proto/`, which was written for Synod: names, field numbers and types are etcd's
//! interface, the comments are ours. The packages are etcd's, so full method names are, too.
//! Unknown fields are skipped, as protobuf wants, so newer clients are understood. Nothing in this crate
//! decides anything; `synod-api` turns messages into requests.

#![allow(missing_docs, reason = "fields that speak for themselves have no comment in the schema")]
#![allow(clippy::all, clippy::large_futures, reason = "generated code")]

/// The schema itself: a `FileDescriptorSet`, with the names that are written in JSON.
pub const SCHEMA: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/schema.bin"));

/// Keys, values, events.
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// Users, roles and permissions.
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// The services KV, Watch, Lease, Cluster, Auth and Maintenance.
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// The service Lock.
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// The service Election.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// Where gRPC's clients learn of services.
pub mod xds {
    tonic::include_proto!("envoy.service.discovery.v3");
}

/// gRPC's own services.
pub mod grpc {
    /// The service Health.
    pub mod health {
        /// Its only version.
        pub mod v1 {
            tonic::include_proto!("grpc.health.v1");
        }
    }
}

#[cfg(test)]
mod tests;
