//! xDS: real clients over TLS as a user, who may ask, and what a rejection leads to.

use std::process::{Command, Stdio};

use synod_proto::xds::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use synod_proto::xds::{self as pb, DiscoveryRequest, DiscoveryResponse};
use tokio::sync::mpsc;
use tonic::{Code, Streaming};

use super::in_time;
use synod_testkit::certificates::Authority;
use synod_testkit::clients::{program, xds_client};
use synod_testkit::cluster::Cluster;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::greeting::instance;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out, refused, succeed, synod, wait_for};

/// `root`, and `ann`, who may read the service `greeting`.
fn ask_for_users(endpoint: &str, more: &[&str]) -> Option<()> {
    let etcdctl = Etcdctl::find(endpoint)?;
    for change in [
        "user add root:r",
        "user grant-role root root",
        "role add caller",
        "role grant-permission caller read synod/services/greeting/ --prefix",
        "user add ann:secret",
        "user grant-role ann caller",
        "auth enable",
    ] {
        etcdctl.run(&[more, &change.split(' ').collect::<Vec<_>>()].concat());
    }
    Some(())
}

fn python_client() -> Option<Command> {
    let name = std::env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&name).args(["-c", "import grpc"]).stderr(Stdio::null()).status();
    if !import.is_ok_and(|status| status.success()) {
        leave_out("grpcio over xDS (`.ci/install services`)", "SYNOD_TEST_REQUIRE_CLIENTS");
        return None;
    }
    let mut python = Command::new(name);
    python.arg(program("python/over_xds.py"));
    Some(python)
}

#[test]
fn grpc_go_and_grpcio_call_their_own_zone_until_it_is_drained() {
    // The example speaks no TLS: it announces itself elsewhere, and is registered here by hand.
    let (elsewhere, ports) = (Cluster::start(1), Ports::claim(2));
    let [mut near, far] = [0, 1].map(|at| instance(&elsewhere, &ports.address(at)));
    let authority = Authority::new("authority", elsewhere.folder());
    let own = authority.sign("server", &["127.0.0.1"]);
    let cluster = Cluster::start_with(1, &["--cert", &own.certificate, "--key", &own.key]);
    let endpoint = format!("https://{}", cluster.endpoints());
    let Some(()) = ask_for_users(&endpoint, &["--cacert", &authority.file]) else { return };
    let run = |user, line: String| {
        let access = ["--endpoints", &endpoint, "--cacert", &authority.file, "--user", user];
        succeed(&line.split(' ').chain(access).collect::<Vec<_>>())
    };
    for at in [0, 1] {
        run("root:r", format!("services register greeting {} --zone z{at}", ports.address(at)));
    }
    let file = cluster.folder().join("xds.json");
    run("ann:secret", format!("xds bootstrap --zone z0 --output {}", file.display()));
    let clients = [xds_client(cluster.folder()), python_client()].into_iter().flatten();
    let start = |mut client: Command| {
        let mut client =
            Process::start("xds", client.env("GRPC_XDS_BOOTSTRAP", &file), cluster.folder());
        client.wait_for_output(|outgoing| outgoing.contains(&near.1));
        client
    };
    let clients: Vec<Process> = clients.map(start).collect();
    assert!(clients.iter().all(|client| !client.stdout().contains(&far.1)));
    run("root:r", format!("services drain {} --wait", near.1));
    assert!(near.0.interrupt().success());
    for mut client in clients {
        client.wait_for_output(|outgoing| outgoing.contains(&far.1));
        assert!(client.interrupt().success() && client.stdout().ends_with(", 0 failed\n"));
    }
}

fn request(service: &str, credentials: &[&str]) -> DiscoveryRequest {
    let field =
        |(name, text): (&str, &&str)| (name.into(), pb::Value { string_value: (*text).into() });
    let fields = ["user", "password"].into_iter().zip(credentials).map(field).collect();
    DiscoveryRequest {
        node: Some(pb::Node {
            user_agent_name: "gRPC".into(),
            id: "picky".into(),
            metadata: Some(pb::Struct { fields }),
            locality: None,
        }),
        type_url: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment".into(),
        resource_names: vec![service.into()],
        ..Default::default()
    }
}

async fn open(
    cluster: &Cluster,
    first: DiscoveryRequest,
) -> (mpsc::Sender<DiscoveryRequest>, Streaming<DiscoveryResponse>) {
    let url = format!("http://{}", cluster.endpoints());
    let mut client = AggregatedDiscoveryServiceClient::connect(url).await.unwrap();
    let (sender, mut outgoing) = mpsc::channel(1);
    sender.send(first).await.unwrap();
    let outgoing = futures_util::stream::poll_fn(move |context| outgoing.poll_recv(context));
    (sender, client.stream_aggregated_resources(outgoing).await.unwrap().into_inner())
}

#[tokio::test]
async fn a_client_hears_only_of_what_it_may_read() {
    let cluster = Cluster::start(1);
    let Some(()) = ask_for_users(&cluster.endpoints(), &[]) else { return };
    for (service, credentials, code) in [
        ("greeting", &["ann", "secret"][..], None),
        ("greeting2", &["ann", "secret"], Some(Code::PermissionDenied)),
        ("greeting", &["ann", "guess"], Some(Code::Unauthenticated)),
        ("greeting", &[], Some(Code::Unauthenticated)),
    ] {
        let (_sender, mut answers) = open(&cluster, request(service, credentials)).await;
        let answer = in_time("an answer", answers.message()).await;
        assert_eq!(answer.err().map(|status| status.code()), code, "{service} {credentials:?}");
    }
}

#[tokio::test]
async fn a_rejection_is_shown_and_holds_up_a_drain() {
    let cluster = Cluster::start(1);
    let at = cluster.endpoints();
    succeed(&["services", "register", "web", &at, "--id", "one", "--endpoints", &at]);
    succeed(&["xds", "status", "--endpoints", &at]);
    let (sender, mut answers) = open(&cluster, request("web", &[])).await;
    let response_nonce = answers.message().await.unwrap().unwrap().nonce;
    let error_detail = Some(pb::Rejection { message: "not my taste".into() });
    sender
        .send(DiscoveryRequest { response_nonce, error_detail, ..request("web", &[]) })
        .await
        .unwrap();
    let operator = tokio::task::spawn_blocking(move || {
        let shown = wait_for("the rejection", TIMEOUT, || {
            let status = synod(&["xds", "status", "--endpoints", &at]).output().unwrap();
            (!status.status.success()).then(|| String::from_utf8(status.stdout).unwrap())
        });
        assert!(shown.contains("`picky`") && shown.contains("`web`: not my taste"), "{shown}");
        let outgoing = refused(&["services", "drain", "one", "--wait=1s", "--endpoints", &at], 1);
        assert!(outgoing.contains("still in use by node n1"), "{outgoing}");
        drop((sender, answers));
        succeed(&["services", "drain", "one", "--wait", "--endpoints", &at]);
    });
    operator.await.unwrap();
}
