//! Lists the gRPC methods in the schema, for example to label metrics.

use prost_reflect::DescriptorPool;

/// A gRPC method.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Method {
    /// The fully qualified service name.
    pub service: String,
    pub name: String,
    pub is_client_streaming: bool,
    pub is_server_streaming: bool,
}

impl Method {
    /// The gRPC path, `/package.Service/Method`.
    #[must_use]
    pub fn path(&self) -> String {
        format!("/{}/{}", self.service, self.name)
    }
}

/// Every method of every service in the schema.
#[must_use]
pub fn methods() -> Vec<Method> {
    let schema = DescriptorPool::decode(synod_proto::SCHEMA).expect("the build has made it");
    let methods = schema.services().flat_map(|service| {
        let methods = service.methods().map(|method| Method {
            service: service.full_name().to_owned(),
            name: method.name().to_owned(),
            is_client_streaming: method.is_client_streaming(),
            is_server_streaming: method.is_server_streaming(),
        });
        methods.collect::<Vec<_>>()
    });
    methods.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_are_listed_with_their_streaming_modes() {
        let all = methods();
        let watch = all.iter().find(|method| method.path() == "/etcdserverpb.Watch/Watch");
        assert!(watch.is_some_and(|watch| watch.is_client_streaming && watch.is_server_streaming));
        let range = all.iter().find(|method| method.path() == "/etcdserverpb.KV/Range");
        assert!(
            range.is_some_and(|range| !range.is_client_streaming && !range.is_server_streaming)
        );
    }
}
