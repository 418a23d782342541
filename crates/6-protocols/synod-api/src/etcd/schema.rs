//! Every method of the schema, for those who count calls or list them.

use prost_reflect::DescriptorPool;

/// A method.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Method {
    /// Its service, with the package.
    pub service: String,
    /// Its name there.
    pub name: String,
    /// Whether it takes any number of messages.
    pub takes_many: bool,
    /// Whether it is answered with any number of messages.
    pub gives_many: bool,
}

impl Method {
    /// Where gRPC calls it.
    #[must_use]
    pub fn path(&self) -> String {
        format!("/{}/{}", self.service, self.name)
    }
}

/// All of them.
#[must_use]
pub fn methods() -> Vec<Method> {
    let schema = DescriptorPool::decode(synod_proto::SCHEMA).expect("the build has made it");
    let methods = schema.services().flat_map(|service| {
        let methods = service.methods().map(|method| Method {
            service: service.full_name().to_owned(),
            name: method.name().to_owned(),
            takes_many: method.is_client_streaming(),
            gives_many: method.is_server_streaming(),
        });
        methods.collect::<Vec<_>>()
    });
    methods.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_are_told_with_their_streams() {
        let all = methods();
        let watch = all.iter().find(|method| method.path() == "/etcdserverpb.Watch/Watch");
        assert!(watch.is_some_and(|watch| watch.takes_many && watch.gives_many));
        let range = all.iter().find(|method| method.path() == "/etcdserverpb.KV/Range");
        assert!(range.is_some_and(|range| !range.takes_many && !range.gives_many));
    }
}
