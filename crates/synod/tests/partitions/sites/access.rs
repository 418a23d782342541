//! TLS, the permissions of a link's user, and the secrecy of its credentials.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use synod_base::Wire;
use synod_resp::sites::{Position, SiteRequest, SiteResponse};
use synod_sites_server::{ACCESS_KEY, Call, LINKS_TABLE, Reply};
use synod_testkit::certificates::Authority;

use super::site::{PASSWORD, Site, assert_contains};

#[test]
fn a_link_needs_its_grants_and_cannot_touch_another() {
    let (mut hub, edge, other) = (Site::hub(1), Site::start(1, &[]), Site::start(1, &[]));
    enable_users(&mut hub, &["ann", "bob"]);
    let anonymous = format!("site link {} --name edge", hub.urls());
    let link_as = |user| format!("{anonymous} --remote-user {user} --remote-password-stdin");
    edge.refuses(&anonymous, "--remote-user");
    edge.refuses(&format!("{anonymous} --remote-user ann"), "cannot log in");
    edge.refuses(&link_as("ann"), ACCESS_KEY);
    grant(&hub, "ann", [ACCESS_KEY, ""]);
    edge.refuses(&link_as("ann"), "synod/redis/m:");
    grant(&hub, "ann", ["synod/redis/m:", "synod/redis/m;"]);
    edge.run(&link_as("ann"));
    edge.redis("SET m:a 1");
    hub.wait_for_value("m:a", "1");

    grant(&hub, "bob", ["\0", "\0"]);
    other.refuses(&link_as("bob"), "already has another link");
    hub.user = Some("bob");
    hub.refuses("site remove edge", "root role");
    hub.refuses("site init hub --prefix x:", "root role");
    let Ok(SiteResponse::Status(status)) = call(&hub, SiteRequest::Status) else { panic!() };
    assert_eq!((status.links.len(), hub.report().links.len()), (0, 1));
    assert_contains(&call(&hub, SiteRequest::Unlink("edge".into())).unwrap_err(), "another link");
    assert_contains(&call(&hub, SiteRequest::Name("hub".into())).unwrap_err(), "not allowed");
    hub.user = Some("ann");
    hub.refuses("site list", "read permission");
    hub.web().get("/console/sites").is(403);

    // New prefixes stop the link in each direction until its user may access them.
    hub.user = Some("root");
    edge.run("site init edge --prefix up:");
    edge.wait_for_error("synod/redis/up:");
    hub.run("site init hub --prefix down:");
    hub.redis("SET down:a 1");
    assert_eq!(hub.report().prefixes, ["down:", "m:"]);
    hub.user = Some("ann");
    let link = link_id(&edge);
    let read = SiteRequest::Read { link, after: Position::default(), version: None };
    assert_contains(&call(&hub, read).unwrap_err(), "synod/redis/down:");
    edge.run(&link_as("bob"));
    edge.wait_for_value("down:a", "1");
    assert_eq!(link_id(&edge), link);

    hub.user = Some("root");
    for password in ["changed", PASSWORD] {
        auth(&hub, "user/changepw", &json!({ "name": "bob", "password": password }));
        edge.wait_for_link(password, |link| link.error.is_none() == (password == PASSWORD));
    }
    edge.run("site remove hub");
    assert!(hub.report().links.is_empty());
}

#[test]
fn a_link_uses_mutual_tls_and_only_root_reads_its_credentials() {
    let (mut hub, mut edge) = (Site::hub(1), Site::start(1, &[]));
    hub.redis("SET m:a 1");
    enable_users(&mut hub, &[]);
    let [ca, stranger] = ["ca", "stranger"].map(|name| Authority::new(name, hub.nodes.folder()));
    let [server, client] = ["server", "client"].map(|name| ca.sign(name, &["127.0.0.1"]));
    hub.nodes.kill(0);
    let tls = ["--cert", &server.certificate, "--key", &server.key, "--client-ca", &ca.file];
    hub.nodes.nodes[0].arguments.extend(tls.map(String::from));
    hub.nodes.restart(0);

    let link = format!("site link https://{} --name edge --remote-cacert", hub.urls());
    edge.refuses(&format!("{link} {}", stranger.file), "untrusted CA");
    let link = format!("{link} {} --remote-user root --remote-password-stdin", ca.file);
    // The TLS alert may be lost when the server closes the connection, so only the URL is certain.
    edge.refuses(&link, &hub.urls());
    edge.run(&format!("{link} --remote-cert {} --remote-key {}", client.certificate, client.key));
    edge.wait_for_value("m:a", "1");

    enable_users(&mut edge, &["all"]);
    grant(&edge, "all", ["\0", "\0"]);
    let export = format!("table export {LINKS_TABLE}");
    assert_contains(&edge.run(&export), PASSWORD);
    let id = link_id(&edge).to_string();
    edge.user = Some("all");
    edge.refuses(&export, "permission denied");
    edge.refuses(&format!("{export} --stale"), "permission denied");
    let printed =
        ["site list", "site list --json", "get synod/ --prefix"].map(|line| edge.output(line));
    let mut shown = printed.map(|own| String::from_utf8_lossy(&own.stdout).into_owned()).to_vec();
    assert!(shown.iter().all(|text| text.contains("edge")));
    shown.extend(edge.web().walk().into_values().map(|page| page.html));
    shown.push(edge.nodes.nodes[0].process().stderr());
    for text in shown {
        assert!([PASSWORD, "PRIVATE KEY", &id].iter().all(|own| !text.contains(own)), "{text}");
    }
}

/// The ID of the site's only link.
pub fn link_id(site: &Site) -> u64 {
    match call(site, SiteRequest::Status) {
        Ok(SiteResponse::Status(status)) => status.links[0].link,
        other => panic!("{other:?}"),
    }
}

/// Calls the first partition as another site would.
fn call(site: &Site, request: SiteRequest) -> Result<SiteResponse, String> {
    let (_, body) =
        site.post(Call::Partition { index: 0, own_links: [].into(), request }.to_bytes());
    // An error is its tag and its text.
    match Result::<Reply, (u32, String)>::from_bytes(body).unwrap() {
        Ok(Reply::Partition(response)) => Ok(response),
        other => Err(other.unwrap_err().1),
    }
}

/// Each user has a role of the same name. Later commands run as root.
fn enable_users(site: &mut Site, names: &[&str]) {
    for name in names.iter().chain(&["root"]) {
        auth(site, "user/add", &json!({ "name": name, "password": PASSWORD }));
        auth(site, "role/add", &json!({ "name": name }));
        auth(site, "user/grant", &json!({ "user": name, "role": name }));
    }
    auth(site, "enable", &json!({}));
    site.user = Some("root");
}

fn grant(site: &Site, role: &str, range: [&str; 2]) {
    let [key, end] = range.map(|key| BASE64_STANDARD.encode(key));
    let permission = json!({ "permType": "READWRITE", "key": key, "range_end": end });
    auth(site, "role/grant", &json!({ "name": role, "perm": permission }));
}

fn auth(site: &Site, path: &str, body: &Value) {
    site.web().send("POST", &format!("/v3/auth/{path}"), &body.to_string()).is(200);
}
