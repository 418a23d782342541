//! Tries every route of the client port as `routes.txt` says. The node logs its routes, so one without a row
//! fails the test.

use std::collections::BTreeSet;

use serde_json::Value;

use super::teams::{Teams, curl, has_secret};

struct Row {
    access: &'static str,
    methods: &'static str,
    /// As the router has it.
    route: String,
    path: String,
    body: &'static str,
}

#[test]
fn every_route_refuses_strangers_and_other_teams() {
    let mut teams = Teams::start(&[]);
    teams.add_data();
    let (before, served) = (teams.data(), served_routes(&mut teams));
    let rows = rows(&served);
    let listed = BTreeSet::from_iter(rows.iter().map(|row| row.route.clone()));
    let unmatched = served.symmetric_difference(&listed);
    let mut failures = Vec::from_iter(
        unmatched.map(|route| format!("{route}: in only one of the node and routes.txt")),
    );
    for row in &rows {
        for method in row.methods.split(',') {
            let [stranger, other] = [false, true].map(|is_joe| send(&teams, row, method, is_joe));
            let is_right = match row.access {
                "public" => {
                    matches!(status(&stranger), 200..400 | 409 | 503) && !is_denied(&stranger)
                }
                "users" => is_denied(&stranger) && !matches!(status(&other), 0 | 401 | 500),
                "rights" => is_denied(&stranger) && is_denied(&other),
                unknown => panic!("unknown access {unknown}"),
            };
            if !is_right || has_secret(&stranger) || has_secret(&other) {
                failures.push(format!("{method} {}\n{stranger:.600}\n{other:.600}", row.path));
            }
        }
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let has_it = |own: &Row| own.methods.contains(method) || own.methods == "GRPC";
            if !rows.iter().any(|own| own.route == row.route && has_it(own)) {
                let status = teams.web("joe").send(method, &row.path, "").status;
                if !(403..=405).contains(&status) {
                    failures
                        .push(format!("{method} {}: has no row, and answers {status}", row.path));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert_eq!(teams.data(), before);
}

fn served_routes(teams: &mut Teams) -> BTreeSet<String> {
    let log = teams.cluster.nodes[0].process().stderr();
    let (_, router) = log.split_once("client port: Router").unwrap();
    let (router, _) = router.split_once("fallback_router").unwrap();
    router.split("): \"").skip(1).map(|rest| rest.split_once('"').unwrap().0.to_owned()).collect()
}

fn rows(served: &BTreeSet<String>) -> Vec<Row> {
    let mut rows = Vec::new();
    for line in include_str!("routes.txt").lines().filter(|line| !line.starts_with('#')) {
        let Some((access, rest)) = line.split_once(' ') else { continue };
        let (methods, rest) = rest.trim_start().split_once(' ').unwrap();
        let (pattern, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let patterns: Vec<&str> = match pattern.strip_suffix('*') {
            Some(start) => {
                served.iter().map(String::as_str).filter(|own| own.starts_with(start)).collect()
            }
            None => vec![pattern],
        };
        for (route, path) in patterns.into_iter().map(route_and_path) {
            rows.push(Row { access, methods, route, path, body });
        }
    }
    rows
}

fn route_and_path(pattern: &str) -> (String, String) {
    let Some((start, rest)) = pattern.split_once('{') else {
        return (pattern.into(), pattern.into());
    };
    let (variable, rest) = rest.split_once('}').unwrap();
    let (name, value) = variable.split_once('=').unwrap_or((variable, "ann"));
    let (route, path) = route_and_path(rest);
    (format!("{start}{{{name}}}{route}"), format!("{start}{value}{path}"))
}

fn send(teams: &Teams, row: &Row, method: &str, is_joe: bool) -> String {
    let query = if row.path.starts_with("/console/") { CONSOLE_QUERY } else { "" };
    let url = format!("http://{}{}{query}", teams.cluster.endpoints(), row.path);
    // A stream stays open after it has refused a watch.
    let seconds = if row.path.to_lowercase().ends_with("/watch") { "5" } else { "60" };
    let mut arguments = vec!["--max-time", seconds];
    if method != "GRPC" {
        let body = row.body.replace("PEER", &teams.cluster.nodes[0].peer());
        let login: &[&str] = if is_joe { &["--user", "joe:pw"] } else { &[] };
        return curl(
            &url,
            &[&arguments[..], &["-X", method, "--data-raw", body.as_str()][..], login].concat(),
        );
    }
    let (length, file) = (row.body.len() / 2, teams.cluster.folder().join("message"));
    let mut frame = vec![0, 0, 0, 0, length as u8];
    frame.extend((0..length).map(|at| u8::from_str_radix(&row.body[2 * at..][..2], 16).unwrap()));
    std::fs::write(&file, frame).unwrap();
    let (data, token) = (format!("@{}", file.display()), is_joe.then(|| token_header(teams)));
    arguments.extend(["--http2-prior-knowledge", "--data-binary", data.as_str()]);
    for header in
        ["content-type: application/grpc", "te: trailers"].into_iter().chain(token.as_deref())
    {
        arguments.extend(["-H", header]);
    }
    let response = curl(&url, &arguments);
    if !response.starts_with("curl: (92)") {
        return response;
    }
    // curl 7 discards a response that arrives before it has sent the body, which then did not matter.
    std::fs::write(&file, "").unwrap();
    curl(&url, &arguments)
}

fn token_header(teams: &Teams) -> String {
    let login = r#"{"name":"joe","password":"pw"}"#;
    let answer = teams.web("joe").send("POST", "/v3/auth/authenticate", login).is(200);
    let answer: Value = serde_json::from_str(&answer.html).unwrap();
    format!("token: {}", answer["token"].as_str().unwrap())
}

fn status(response: &str) -> u16 {
    response.split(' ').nth(1).and_then(|word| word.parse().ok()).unwrap_or(0)
}

fn is_denied(response: &str) -> bool {
    let text = response.replace("%20", " ").replace("%3A", ":");
    matches!(status(response), 401 | 403) || DENIALS.iter().any(|words| text.contains(words))
}

const DENIALS: [&str; 4] = [
    "grpc-status: 7",
    "grpc-status: 16",
    "etcdserver: permission denied",
    "etcdserver: user name is empty",
];
const CONSOLE_QUERY: &str =
    "?name=ann&key=ann&id=ann&service=ann&queue=ann&directory=ann&partition=0&value=x";
