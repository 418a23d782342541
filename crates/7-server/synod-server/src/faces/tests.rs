use axum::http::Request;
use synod_client::Embedded;
use synod_net::auth::{AuthSnapshot, Authenticator};
use tower::ServiceExt;

use super::*;
use crate::peer::{Dialer, Local};

/// What the client port of a node with these options answers to GETs of some paths, how many tasks run beside
/// it, and how many lines there are in its metrics. There is no node behind it.
async fn asked(options: &ServerOptions, paths: [&str; 3]) -> ([StatusCode; 3], usize, usize) {
    let folder = DataFolder::open(&options.data).unwrap();
    let (node, _) = NodeHandle::new(1);
    let (_end, stop) = watch::channel(false);
    let metrics = Arc::new(Metrics::new());
    let (_users, known) = watch::channel(AuthSnapshot::default());
    let authenticator = Arc::new(Authenticator::new(known, options.auth_token_ttl, None));
    let passwords = Arc::new(Passwords::new(node.clone(), authenticator.clone(), 4));
    let local = Local { cluster: synod_base::ClusterId(1), node: synod_base::NodeId(1) };
    let context = Context {
        tls: None,
        options,
        node: &node,
        objects: &Objects::new(&node),
        tables: &synod_tables::Router::new(node.clone()),
        services: &View::start(&Embedded::new(node.clone()), synod_registry::keys::all()),
        alerts: &alerts::Lookout::new(&node, local, Dialer::default(), Arc::default()),
        metrics: &metrics,
        passwords: &passwords,
        folder: &folder,
        client_urls: &[],
        is_loopback: true,
        stop: &stop,
    };
    let mut tasks = JoinSet::new();
    let routes = start(&context, &mut tasks);
    let mut found = [StatusCode::OK; 3];
    for (path, found) in paths.iter().zip(&mut found) {
        let request = Request::get(*path).body(Body::empty()).unwrap();
        *found = routes.clone().oneshot(request).await.unwrap().status();
    }
    (found, tasks.len(), metrics.render(None).lines().count())
}

#[tokio::test]
async fn a_face_that_is_off_has_no_routes_and_no_task_and_leaves_the_others_alone() {
    let data = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(data.path(), "n1");
    let fetched = "/jobs/v1/ab-1/map/m000003/2?partitions=9";
    let paths = [fetched, "/version", "/jobs/app.js"];
    let (found, tasks, metrics) = asked(&options, paths).await;
    assert_eq!(found, [StatusCode::BAD_REQUEST, StatusCode::OK, StatusCode::OK]);
    options.jobs.enabled = false;
    let without = asked(&options, paths).await;
    let found = [StatusCode::NOT_FOUND, StatusCode::OK, StatusCode::OK];
    assert_eq!(without, (found, tasks - 1, metrics));
}
