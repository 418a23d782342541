//! Matching and validation.

use hyper::Request;

use crate::route::Scheme;
use crate::table::{Listener, RouteTable, normalize_host, normalize_path, strip_prefix};

const HTTP: Listener = Listener { scheme: Scheme::Http, port: 80 };

/// Routes named by their position.
fn parse(routes: &[&str]) -> Result<RouteTable, String> {
    let line = |(at, rest)| format!("{{ name = '{at}', service = 'web', {rest} }},\n");
    let lines: String = routes.iter().enumerate().map(line).collect();
    RouteTable::parse(&format!("route = [{lines}]")).map_err(|error| error.to_string())
}

#[test]
fn the_first_matching_route_wins_however_the_request_is_spelled() {
    let table = parse(&[
        "headers.X-Canary = 'yes'",
        "host = 'Shop.test', path_prefix = '/admin/'",
        "host = '*.test', path = '/café', methods = ['post']",
        "host = 'shop.test'",
        "tcp_port = 9090",
    ])
    .unwrap();
    let find = |method: &str, host, path, canary: &str| {
        let request =
            Request::builder().method(method).header("x-canary", canary).body(()).unwrap();
        table.find(
            HTTP,
            &normalize_host(host),
            &normalize_path(path).unwrap(),
            &request.into_parts().0,
        )
    };
    assert_eq!(find("GET", "shop.test", "/admin", "yes"), Some(0));
    for path in ["/admin", "/admin/x", "//admin", "/%61dmin%2fx"] {
        assert_eq!(find("GET", "SHOP.test.:80", path, "no"), Some(1), "{path}");
    }
    assert_eq!(find("POST", "shop.test", "/caf%C3%A9", ""), Some(2));
    assert_eq!(find("GET", "shop.test", "/caf%C3%A9", ""), Some(3));
    assert_eq!(find("GET", "shop.test", "/administrator", ""), Some(3));
    assert_eq!(find("POST", "attest", "/caf%C3%A9", ""), None);
    assert_eq!([9090, 80].map(|port| table.find_tcp(port)), [Some(4), None]);
    for path in ["/..", "/a/./b", "/a/%2E%2e/b", "/a/..;x/b", "/a\\..\\b", "/a%2f..%2fb"] {
        assert_eq!(normalize_path(path), None, "{path}");
    }
    assert_eq!(normalize_path("/.well-known/a..b").unwrap(), "/.well-known/a..b");
}

#[test]
fn a_semicolon_or_backslash_cannot_bypass_a_route() {
    for last in ["path_prefix = '/'", "path = '/other'"] {
        let table = parse(&["path = '/admin;own'", "path_prefix = '/admin'", last]).unwrap();
        let is_ambiguous = |path: &str| {
            let request = Request::get(path).body(()).unwrap().into_parts().0;
            table.is_ambiguous(HTTP, "web", &normalize_path(path).unwrap(), &request)
        };
        for path in ["/admin;x", "/admin%3Bx/a", "/;%2fx/admin", "/admin\\a", "/%5cadmin"] {
            assert!(is_ambiguous(path), "{path}");
        }
        for path in ["/admin", "/admin/a;x", "/admin;own", "/shop;x/a\\b"] {
            assert!(!is_ambiguous(path), "{path}");
        }
    }
}

#[test]
fn no_other_spelling_of_a_path_or_method_evades_a_guard() {
    let table = parse(&[
        "path_prefix = '/admin', allow_clients = []",
        "path_regex = '^/report$', allow_clients = []",
        "methods = ['DELETE'], allow_clients = []",
        "path = '/run', methods = ['GET'], allow_clients = []",
        "path_prefix = '/'",
    ])
    .unwrap();
    let evades = |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        let request = Request::builder().method(words[0]).uri(words[1]);
        let request = request.header(words.get(2).copied().unwrap_or("other"), "delete");
        let (request, path) =
            (request.body(()).unwrap().into_parts().0, normalize_path(words[1]).unwrap());
        table.evades_guard(table.find(HTTP, "web", &path, &request), HTTP, "web", &path, &request)
    };
    for path in ["/admin%0A", "/admin%00.css", "/admin%20/a", "/ADMIN;a", "/report%0A", "/Report/"]
    {
        assert!(evades(&format!("GET {path}")), "{path}");
    }
    for line in
        ["delete /a", "HEAD /run", "POST /a X-HTTP-Method-Override", "POST /a X_HTTP_Method"]
    {
        assert!(evades(line), "{line}");
    }
    for line in
        ["GET /admin/a%0A", "DELETE /Admin", "GET /Admins", "GET /a%20", "get /a", "PUT /run"]
    {
        assert!(!evades(line), "{line}");
    }
}

#[test]
fn no_other_spelling_of_a_headers_name_evades_a_guard() {
    let table = parse(&[
        "methods = ['DELETE'], allow_clients = []",
        "headers.X-Debug = '*', allow_clients = []",
        "path = '/run', headers.X_Mode = 'admin', allow_clients = []",
        "headers.X-Canary = 'yes'",
        "path_prefix = '/'",
    ])
    .unwrap();
    // The result is the request's route, or `None` if the request is rejected.
    let route = |target: &str, name: &str, value: &str| {
        let request = Request::post(target).header(name, value).body(()).unwrap().into_parts().0;
        let path = normalize_path(target).unwrap();
        let found = table.find(HTTP, "web", &path, &request);
        found.filter(|_| !table.evades_guard(found, HTTP, "web", &path, &request))
    };
    for name in ["X.HTTP.Method.Override", "X-HTTP-Method.Override", "X~Method_Override"] {
        assert_eq!(["DELETE", "PUT"].map(|value| route("/a", name, value)), [None, Some(4)]);
    }
    for name in ["X_Debug", "X.Debug"] {
        assert_eq!(["/a", "/a%20"].map(|target| route(target, name, "1")), [None, None]);
    }
    assert_eq!(["admin", "guest"].map(|value| route("/run", "X-Mode", value)), [None, Some(4)]);
    assert_eq!(route("/a", "X-Mode", "admin"), Some(4));
    assert_eq!(["X-Debug", "XxDebug"].map(|name| route("/a", name, "1")), [Some(1), Some(4)]);
    assert_eq!(["X-Canary", "X_Canary"].map(|name| route("/a", name, "yes")), [Some(3), Some(4)]);
}

#[test]
fn only_a_different_guard_of_the_same_host_rejects_a_similar_request() {
    let table = parse(&[
        "host = 'a', path_prefix = '/admin', forward_auth.service = 'sso'",
        "host = 'a', path = '/tags', forward_auth = { service = 'sso', path = '/staff' }",
        "host = 'a', forward_auth.service = 'sso'",
        "host = 'b'",
    ])
    .unwrap();
    let evades = |host: &str, target: &str, methods: &[&str]| {
        let mut request = Request::builder().uri(target);
        for method in methods {
            request = request.header("x-http-method", *method);
        }
        let request = request.body(()).unwrap().into_parts().0;
        let path = normalize_path(target).unwrap();
        table.evades_guard(table.find(HTTP, host, &path, &request), HTTP, host, &path, &request)
    };
    for path in ["/Tags", "/tags/", "/tags%3Fa", "/tags%23", "/tags/%23a"] {
        assert!(evades("a", path, &[]) && !evades("b", path, &[]), "{path}");
    }
    for path in ["/Admin", "/tags/c%23", "/100%25", "/why%3F", "/projects/a%2Fb"] {
        assert!(!evades("a", path, &["PUT"]), "{path}");
    }
    assert!(evades("a", "/", &["A", "B", "C"]));
}

#[test]
fn no_random_spelling_reaches_a_guard_through_proxies_that_decode_the_path() {
    let seed = std::env::var("SYNOD_SEED").map_or(0, |seed| seed.parse::<u64>().unwrap());
    let mut rng = fastrand::Rng::with_seed(seed);
    let pieces = ["/admin", "/ADMIN", "/%2561dmin", "/", "/..", "%3F", "%23", "%253F", ".css"];
    for guard in ["path = '/admin'", "path_prefix = '/admin'"] {
        let guard = format!("{guard}, allow_clients = []");
        let table = parse(&["path_regex = 'css$'", &guard, "path_prefix = '/'"]).unwrap();
        let is_open = |target: &str| {
            let Some(path) = normalize_path(target) else { return false };
            let request = Request::get(target).body(()).unwrap().into_parts().0;
            let own = table.find(HTTP, "web", &path, &request);
            own != Some(1) && !table.evades_guard(own, HTTP, "web", &path, &request)
        };
        assert!(is_open("/a%3F.css") && !is_open("/admin%3F.css") && !is_open("/admin/%23.css"));
        for _ in 0..2_000 {
            let rest = String::from_iter((0..4).map(|_| pieces[rng.usize(..pieces.len())]));
            let target = format!("/{}", rest.trim_start_matches('/'));
            if is_open(&target) {
                let decoded = normalize_path(&target).unwrap();
                assert!(is_open(decoded.split(['?', '#']).next().unwrap()), "{guard}: {target}");
            }
        }
    }
}

#[test]
fn a_guard_for_one_host_ends_the_implicit_route_and_reports_other_hosts() {
    let guard = "host = 'a', path = '/admin', allow_clients = []";
    for (routes, services, warnings) in [
        ([guard, "host = 'a'"], 1, 0),
        ([guard, "host = 'b'"], 1, 1),
        ([guard, "path_prefix = '/'"], 1, 1),
        ([guard, "path_prefix = '/public'"], 1, 0),
        (["path = '/admin', allow_clients = []", "host = 'b'"], 0, 0),
    ] {
        let table = parse(&routes).unwrap();
        let found = (table.guarded_services().len(), table.unguarded_hosts().len());
        assert_eq!(found, (services, warnings), "{routes:?}");
    }
}

#[test]
fn a_prefix_is_stripped_and_the_rest_is_kept_as_written() {
    let table = parse(&["path_prefix = '/a/b'"]).unwrap();
    let paths = ["/a/b", "/a/b/", "//%61%2Fb/c%20//d", "/a/b%2fc"];
    assert_eq!(
        paths.map(|path| strip_prefix(&table.routes()[0], path)),
        ["/", "/", "/c%20//d", "/c"]
    );
}

#[test]
fn mistakes_are_reported_with_their_line() {
    for (route, message) in [
        ("host = 'a.test', path = '/api/x'", "unreachable"),
        ("host = '*.a.test', path_prefix = '/api', methods = ['GET']", "unreachable"),
        ("host = 'http://a'", "without a scheme"),
        ("host = 'a:80'", "port"),
        ("path = '/a/*'", "path_prefix"),
        ("strip_prefix = true", "requires `path_prefix`"),
        ("timeout = 5", "\"30s\""),
        ("timeout = '0s'", "between"),
        ("targets = [{ service = 'b' }]", "either"),
        ("hash_by = 'user'", "header:NAME"),
        ("hash_by = 'path', hash_load_factor = nan", "above 1"),
        ("rate_limit.burst = 1", "`requests`"),
        ("tcp_port = 1, host = 'a'", "TCP route"),
        ("tls_server_name = 'a'", "tls = true"),
        ("path_regex = '('", "unclosed"),
        ("rewrite = '/$1'", "group"),
        ("rewrite = '/$uri'", "unknown variable"),
        ("request_headers.set.Content-Length = '1'", "managed by the gateway"),
        ("response_headers.set.A = '${secret:a}'", "only in `request_headers`"),
        ("cors = { origins = ['*'], credentials = true }", "every site"),
        ("cors.origins = ['a.test']", "https://"),
        ("allow_clients = ['office']", "10.0.0.0/8"),
        ("forward_auth.addresses = ['http://a:1']", "host:port"),
        ("basic_auth.users = 'ann:hash'", "name of a secret"),
        ("error_pages = [{ status = [404], file = '/var/www/a' }]", "synod://"),
        ("tcp_port = 1, basic_auth.users = 'a'", "no actions"),
        ("retry = 1", "unknown field"),
    ] {
        let error = parse(&["host = '*.test', path_prefix = '/api'", route]).unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains(message), "{route}: {error}");
    }
}

#[test]
fn the_documented_route_files_are_valid() {
    let pages = [
        include_str!("../../../../../docs/guides/gateway.md"),
        include_str!("../../../../../docs/reference/gateway-routes.md"),
    ];
    let blocks: Vec<_> = pages.iter().flat_map(|page| page.split("```toml\n").skip(1)).collect();
    assert!(blocks.len() >= 3);
    for block in blocks {
        RouteTable::parse(block.split("```").next().unwrap()).unwrap();
    }
}
