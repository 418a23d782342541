use prost::Message;
use serde_json::{Value, json};
use synod_base::Revision;
use synod_client::mirror::Records;
use synod_proto::xds as pb;
use synod_registry::Catalog;
use synod_request::kv::{Event, EventKind, KeyValue};

use super::*;

/// Writes an instance of `web`.
fn put(catalog: &mut Catalog, id: &str, mut instance: Value, draining: Option<&str>) {
    (instance["service"], instance["id"]) = (json!("web"), json!(id));
    let kv = KeyValue {
        key: format!("synod/services/web/{id}").into(),
        value: json!({ "instance": instance, "draining": draining }).to_string().into(),
        mod_revision: Revision(catalog.index().0 + 1),
        ..KeyValue::default()
    };
    catalog.apply(Event { kind: EventKind::Put, kv });
}

fn at(port: u16) -> Value {
    json!({ "host": "127.0.0.1", "port": port })
}

fn request(kind: Kind, names: &[&str], nonce: &str) -> pb::DiscoveryRequest {
    pb::DiscoveryRequest {
        type_url: kind.type_url().into(),
        resource_names: names.iter().map(|&name| name.into()).collect(),
        response_nonce: nonce.into(),
        ..Default::default()
    }
}

#[test]
fn an_instance_is_in_use_until_an_answer_without_it_is_accepted() {
    let (mut catalog, mut stream) = (Catalog::default(), Stream::default());
    put(&mut catalog, "a", at(1), None);
    let cache = &mut Resources::default();
    let a = catalog.instance("web", "a").unwrap().clone();
    assert!(!stream.uses(&a));
    stream.on_request(request(Kind::Endpoints, &["web"], "")).unwrap();
    let first = stream.next(&catalog, cache).unwrap().response;
    put(&mut catalog, "a", at(1), Some(""));
    assert!(stream.next(&catalog, cache).is_none(), "one is on its way");
    stream.on_request(request(Kind::Endpoints, &["web"], &first.nonce)).unwrap();
    let second = stream.next(&catalog, cache).unwrap().response;
    stream.on_request(request(Kind::Endpoints, &["web"], &first.nonce)).unwrap();
    assert!(stream.uses(&a), "an old nonce accepts nothing");

    let error_detail = Some(pb::Rejection { message: "too empty".into() });
    let reply = request(Kind::Endpoints, &["web"], &second.nonce);
    stream.on_request(pb::DiscoveryRequest { error_detail, ..reply }).unwrap();
    put(&mut catalog, "a", at(1), Some("another reason"));
    assert!(stream.next(&catalog, cache).is_none() && stream.uses(&a));
    assert!(stream.rejections().next().unwrap().ends_with("`web`: too empty"));

    put(&mut catalog, "b", at(2), None);
    let third = stream.next(&catalog, cache).unwrap().response;
    stream.on_request(request(Kind::Endpoints, &["web"], &third.nonce)).unwrap();
    assert!(!stream.uses(&a) && stream.rejections().next().is_none());
}

#[test]
fn names_are_answered_when_they_come_and_when_they_come_back() {
    let mut catalog = Catalog::default();
    put(&mut catalog, "a", at(1), None);
    let story = |kind| {
        let cache = &mut Resources::default();
        let (mut stream, mut nonce) = (Stream::default(), String::new());
        [&[][..], &[], &["x"], &["x", "y"], &[], &["x"]].map(|names| {
            stream.on_request(request(kind, names, &nonce)).unwrap();
            let Some(update) = stream.next(&catalog, cache) else { return "-".to_owned() };
            nonce = update.response.nonce;
            update.services.join(" ")
        })
    };
    assert_eq!(story(Kind::Cluster), ["web", "-", "x", "x y", "-", "x"]);
    assert_eq!(story(Kind::Routes), ["-", "-", "x", "y", "-", "x"]);
}

#[test]
fn endpoints_have_nothing_that_clients_reject_and_their_own_zone_first() {
    let mut catalog = Catalog::default();
    put(&mut catalog, "a", at(1), None);
    put(&mut catalog, "b", at(2), None);
    put(&mut catalog, "twin", at(1), None);
    put(&mut catalog, "named", json!({ "host": "localhost", "port": 3 }), None);
    put(&mut catalog, "z", json!({ "host": "::1", "port": 4, "zone": "z", "weight": 5 }), None);
    let sent = |zone| {
        let packed = Kind::Endpoints.resource(
            "web",
            &catalog.service("web"),
            &profile::Profile { zone: String::from(zone), ..Default::default() },
        );
        let all = pb::ClusterLoadAssignment::decode(&packed.value[..]).unwrap().endpoints;
        let brief = |one: &pb::LocalityLbEndpoints| {
            (one.priority, one.lb_endpoints.len(), one.load_balancing_weight.unwrap().value)
        };
        all.iter().map(brief).collect::<Vec<_>>()
    };
    assert_eq!(sent("z"), [(1, 2, 2), (0, 1, 5)]);
    assert_eq!(sent("elsewhere"), [(0, 2, 2), (0, 1, 5)]);
    assert!(Stream::skipped_instance_warning(&catalog.service("web")).unwrap().contains("`named`"));
}
