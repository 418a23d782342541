//! Compiles the schema: `protox` parses it (no system compiler needed), `tonic-prost-build` makes
//! the messages, clients and servers. `bytes` fields become `bytes::Bytes`, so that a key or value
//! is a slice of the message it came in.

use std::path::Path;

use prost::Message;

const FILES: [&str; 12] = [
    "mvccpb/kv.proto",
    "authpb/auth.proto",
    "etcdserverpb/header.proto",
    "etcdserverpb/kv.proto",
    "etcdserverpb/watch.proto",
    "etcdserverpb/lease.proto",
    "etcdserverpb/cluster.proto",
    "etcdserverpb/maintenance.proto",
    "etcdserverpb/auth.proto",
    "v3lockpb/lock.proto",
    "v3electionpb/election.proto",
    "grpc/health.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rerun-if-changed=build.rs");
    let mut schema = protox::compile(FILES, ["proto"])?;
    // As it is written, for those who need names.
    let path = Path::new(&std::env::var("OUT_DIR")?).join("schema.bin");
    std::fs::write(path, schema.encode_to_vec())?;
    for file in &mut schema.file {
        for field in file.message_type.iter_mut().flat_map(|message| &mut message.field) {
            // The generator would spell these `peer_ur_ls` and `client_ur_ls`. Names are not on the
            // wire.
            match field.name() {
                "peerURLs" => field.name = Some("peer_urls".into()),
                "clientURLs" => field.name = Some("client_urls".into()),
                _ => {}
            }
        }
    }
    tonic_prost_build::configure().bytes(".").emit_rerun_if_changed(false).compile_fds(schema)?;
    // Not part of `SCHEMA`: it has no JSON, and its names are not Envoy's.
    let xds = protox::compile(["xds.proto"], ["proto"])?;
    tonic_prost_build::configure().emit_rerun_if_changed(false).compile_fds(xds)?;
    Ok(())
}
