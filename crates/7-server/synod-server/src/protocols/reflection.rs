//! gRPC's reflection: tools such as `grpcurl` ask the server for the schema and need no files of it.

use std::io;

use synod_protocol::{Context, Protocol, Service, Sockets};
use tonic::service::Routes;
use tonic_reflection::server::Builder;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(_: &Context, _: &mut Sockets) -> io::Result<Service> {
    let schema = || Builder::configure().register_encoded_file_descriptor_set(synod_proto::SCHEMA);
    let why = "the schema was compiled by the build";
    // Older tools know only the second.
    let routes = Routes::new(schema().build_v1().expect(why))
        .add_service(schema().build_v1alpha().expect(why))
        .prepare();
    Ok(Service::new(routes.into_axum_router().reset_fallback()))
}
