//! The decisions of actions, and the reduced file for older gateways.

use hyper::{HeaderMap, StatusCode};

use crate::actions::{add_prefix_to_location, compression, passwords};
use crate::compatibility::{for_schema_0, for_schema_1};
use crate::table::RouteTable;
use crate::trace::TraceContext;

#[test]
fn a_redirect_whose_host_a_path_could_choose_is_invalid() {
    let is_valid = |to| {
        RouteTable::parse(&format!(
            "route = [{{ name = 'a', path_regex = '(.*)', redirect.to = '{to}' }}]"
        ))
        .is_ok()
    };
    assert_eq!(
        ["$1", "//$1", "https://a.test$1", "https://$path", "a.test"].map(is_valid),
        [false; 5]
    );
    assert_eq!(["/$1", "https://a.test/$1", "$scheme://www.$host:8$path"].map(is_valid), [true; 3]);
}

#[test]
fn a_services_redirect_to_itself_gets_the_prefix_once() {
    let table =
        RouteTable::parse("route = [{ name = 'a', path_prefix = '/a', service = 'web' }]").unwrap();
    for (told, location, expected) in [
        (Some("/a"), "/ab", "/a/ab"),
        (Some("/a"), "/a?b", "/a?b"),
        (Some("/a"), "https://site/b", "https://site/a/b"),
        (Some("/a"), "https://site/a/b", "https://site/a/b"),
        (Some("/outer/a"), "/outer/a/b", "/outer/a/b"),
        (None, "/a/b", "/a/a/b"),
        (None, "http://app/b", "/a/b"),
        (None, "//site.test/b", "//site.test/b"),
        (None, "b", "b"),
    ] {
        let (mut request, mut response) = (HeaderMap::new(), HeaderMap::new());
        if let Some(prefix) = told {
            request.insert("x-forwarded-prefix", prefix.parse().unwrap());
        }
        response.insert("location", location.parse().unwrap());
        add_prefix_to_location(&mut response, &table.routes()[0], &request, "site", "app");
        assert_eq!(response["location"], expected);
    }
}

#[test]
fn an_older_gateway_refuses_the_routes_with_newer_keys_and_keeps_the_others() {
    let reduced = for_schema_0(
        "route = [{ name = 'a', path_prefix = '/a', port = 80, service = 'web', basic_auth.users = 'u' },
                  { name = 'b', host = 'web', path = '/a/b', service = 'web' },
                  { name = 'c', path = '/c', targets = [{ addresses = ['a:1'] }] },
                  { name = 'd', service = 'web', rate_limit.requests = 5 }]");
    let reduced = reduced.unwrap().unwrap();
    assert_eq!(for_schema_0(&reduced), Ok(None));
    let table = RouteTable::parse(&reduced).unwrap();
    let served = table.routes().iter().filter(|route| route.describe_targets() == "web");
    assert_eq!(
        served.map(|route| (&*route.name, route.rate_limit.is_some())).collect::<Vec<_>>(),
        [("d", true)]
    );
    assert!(table.names_host("web"));
}

#[test]
fn a_login_page_has_a_fixed_host_and_no_secret_and_older_gateways_keep_the_guard() {
    let file = |more: &str| {
        format!("[[route]]\nname = 'a'\nservice = 'web'\nforward_auth.service = 'sso'\n{more}")
    };
    let with_login = |url: &str| file(&format!("forward_auth.login = '{url}'"));
    for url in ["https://$path", "//a.test", "login", "/?${secret:a}", "/$1"] {
        assert!(RouteTable::parse(&with_login(url)).is_err(), "{url}");
    }
    let routes = |text: &str| RouteTable::parse(text).unwrap().routes().to_vec();
    let text = with_login("https://sso.test/start?rd=$scheme://$host$request_uri");
    assert_ne!(routes(&text), routes(&file("")));
    assert_eq!(routes(&for_schema_1(&text).unwrap()), routes(&file("")));
    assert_eq!(for_schema_1(&file("")), None);

    let may_store = |for_older: &str| {
        let record = serde_json::json!({
            "number": 1, "applied_at_ms": 0, "source": "", "text": "",
            "full_text": file(for_older), "schema_2_text": text,
        });
        crate::authors::may_store(record.to_string().as_bytes(), b"", &|_| false)
    };
    assert_eq!(["", "request_headers.set.A = '${secret:a}'"].map(may_store), [true, false]);
}

#[test]
fn passwords_are_checked_against_bcrypt_and_the_apr1_of_openssl() {
    let password = "grüß dich: more than 16 bytes";
    for hash in ["$apr1$saltsalt$qDlmM5xcaKXQfaqBXCrdd/", &bcrypt::hash(password, 4).unwrap()] {
        assert_eq!(
            [password, "", hash].map(|tried| passwords::verify(tried.as_bytes(), hash)),
            [true, false, false]
        );
    }
    assert!(!passwords::verify(b"plain", "plain") && !passwords::verify(b"", ""));
}

#[test]
fn only_whole_unencoded_text_is_compressed() {
    let is_compressed = |status, name: &'static str, value: &str| {
        let mut headers = HeaderMap::new();
        for (name, value) in
            [("accept-encoding", "br, GZIP"), ("content-type", "text/html; a=b"), (name, value)]
        {
            headers.insert(name, value.parse().unwrap());
        }
        compression::negotiate(
            compression::accepts_gzip(&headers),
            StatusCode::from_u16(status).unwrap(),
            &mut headers,
        )
    };
    assert_eq!(
        [200, 101, 206, 304].map(|status| is_compressed(status, "a", "b")),
        [true, false, false, false]
    );
    for (name, value) in [
        ("accept-encoding", "*, gzip; q=0.0"),
        ("content-type", "text/event-stream"),
        ("content-type", "application/grpc+json"),
        ("content-encoding", "br"),
        ("content-length", "20"),
        ("cache-control", "public, no-transform"),
    ] {
        assert!(!is_compressed(200, name, value), "{value}");
    }
}

#[test]
fn an_invalid_traceparent_is_ignored() {
    let valid = format!("00-{:032x}-{:016x}-01", 10, 11);
    assert_eq!(TraceContext::parse(&valid).unwrap().to_string(), valid);
    for (from, to) in
        [("a", "0"), ("b", "0"), ("a", "A"), ("00-", "ff-"), ("-01", "-01-"), ("-01", "")]
    {
        assert_eq!(TraceContext::parse(&valid.replace(from, to)), None, "{from} {to}");
    }
}

#[test]
fn a_file_near_the_size_limit_leaves_older_gateways_one_route() {
    let path = "x".repeat(5_000);
    let route =
        |n| format!("[[route]]\nname='r{n}'\npath='/{n}{path}'\nservice='a'\ncompress=true\n");
    let reduced = for_schema_0(&String::from_iter((0..100).map(route))).unwrap().unwrap();
    assert_eq!((reduced.matches("[[route]]").count(), for_schema_0(&reduced)), (1, Ok(None)));
}
