//! Who can make the gateway publish an address with the tag `gateway`.

use serde_json::json;
use synod_testkit::port::Ports;
use synod_testkit::web_client::WebClient;

use super::teams::Teams;

#[test]
fn only_a_user_who_may_change_routes_publishes_an_address() {
    let ports = Ports::claim(2);
    let (gateway, elsewhere) = (ports.address(0), ports.address(1));
    let teams = Teams::start(&["--listen-gateway", &gateway]);
    teams.run("root", "roles grant joe readwrite key synod/services/joe --prefix").unwrap();
    let address = teams.cluster.endpoints();
    let register = |address: &str| format!("services register joe {address} --id a --tag gateway");
    let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let instance = json!({"host": "127.0.0.1", "port": port, "tags": ["gateway"]});
    let mut record = json!({"instance": instance});
    (record["instance"]["service"], record["instance"]["id"]) = ("joe".into(), "a".into());
    let consul = json!({"Name": "joe", "Address": "127.0.0.1", "Port": port, "Tags": ["gateway"]});

    teams.run("joe", &format!("services register joe {address} --id a --tag other")).unwrap();
    teams.assert_refused("joe", &register(&address), "synod/gateway/routes");
    teams.assert_refused("joe", &format!("put synod/services/joe/a {record}"), "permission denied");
    teams.web("joe").send("PUT", "/synod/v1/services/joe/a", &instance.to_string()).is(403);
    teams.web("joe").send("PUT", "/v1/agent/service/register", &consul.to_string()).is(403);
    let visitor = WebClient::at(&gateway).with("Host", "joe");
    assert!(visitor.get("/version").head.contains("no-route"));

    // Its owner keeps a published instance up to date, but cannot move it.
    teams.run("root", &register(&address)).unwrap();
    visitor.wait_for("/version", "etcdserver");
    teams.run("joe", &format!("{} --zone b", register(&address))).unwrap();
    teams.assert_refused("joe", &register(&elsewhere), "permission denied");
    teams.run("root", "roles grant joe write key synod/gateway/routes").unwrap();
    teams.run("joe", &register(&elsewhere)).unwrap();
}
