//! Looking at keys and changing them.

use synod::client::Kv;
use synod::kv::Change;

use super::bench::Bench;

#[test]
fn a_key_is_written_and_deleted_only_as_it_was_seen() {
    let bench = Bench::new();
    let new =
        bench.web_client.get("/console/keys").assert_contains("No keys found").follow("New key");
    let seen = new
        .press("Save", &[("key", "app/a b"), ("value", "1\r\n2")])
        .assert_contains("Value saved");
    assert_eq!(bench.get("app/a b").unwrap().value, "1\n2");
    new.press("Save", &[("key", "app/a b"), ("value", "")]).is(409);
    let asked = seen.follow("Delete");
    let lease = bench.lease();
    bench.run(bench.kv.txn(Change::new().put_leased("app/a b", "theirs", lease).into_txn()));
    asked.press("Delete key", &[]).is(409);
    let lost = seen
        .press("Save", &[("value", "mine")])
        .is(409)
        .assert_contains("theirs")
        .assert_contains("mine</text");
    assert_eq!(bench.get("app/a b").unwrap().value, "theirs");
    let seen = lost.press("Save", &[("value", "mine")]).is(200);
    let found = bench.get("app/a b").unwrap();
    assert_eq!((&found.value[..], found.lease), (&b"mine"[..], lease));
    seen.follow("Delete").press("Delete key", &[]).assert_contains("Key deleted");
    seen.press("Save", &[("value", "late")]).is(409).assert_contains("has deleted");
    assert_eq!(bench.get("app/a b"), None);
}

#[test]
fn binary_and_large_keys_and_values_keep_their_bytes_and_make_small_pages() {
    let bench = Bench::new();
    let (key, large) = (&b"\xff\0\\"[..], "<€".repeat(300_000));
    bench.put(key, &b"\0\x01\xfe"[..]);
    bench.put("large", large.clone());
    bench.put("dos", "a\r\n");
    bench.put("k".repeat(100_000), "");
    bench.put(vec![0xff; 2_000], "");
    let list = bench
        .web_client
        .get("/console/keys")
        .assert_contains("too long to open")
        .assert_lacks("Next page");
    let page =
        list.follow(r"\xff\x00\\").assert_contains("00 01 fe").assert_contains("AAH+</textarea>");
    page.press("Save", &[("value", "/w\r\nA="), ("format", "base64")]).is(200);
    assert_eq!(bench.get(key).unwrap().value, b"\xff\0"[..]);
    list.follow("dos").assert_contains("'base64' selected");
    let page = list.follow("large").assert_contains("Too large to edit");
    assert!(list.bytes.len() + page.bytes.len() < 40_000);
    let file = page.follow("Download");
    assert!(file.bytes == large.as_bytes() && file.head.contains("disposition: attachment"));
    page.press("Save", &[("value", &"x".repeat(1_600_000))]).is(413);
    page.press("Save", &[("value", &"x".repeat(1_400_000))]).is(200);
}

#[test]
fn a_wrong_form_is_refused_and_changes_nothing() {
    let bench = Bench::new();
    for form in [
        "key=a&value=b",
        "key=a&revision=0",
        "key=a&value=b&revision=x",
        "key=&value=b&revision=0",
        "key=a%5Cx1&value=b&revision=0",
        "key=a&value=%ff&revision=0",
        "key=a&value=*&revision=0&format=base64",
        "key=a&value=b&revision=0&format=morse",
        &format!("key={}&value=b&revision=0", "k".repeat(1_025)),
    ] {
        bench.web_client.send("POST", "/console/keys/put", form).is(400);
    }
    bench.web_client.get("/console/keys").assert_contains("No keys found");
}

#[test]
fn pages_of_a_list_have_each_key_once() {
    let bench = Bench::new();
    bench.put_many(120, |number| (format!("a/{number:03}"), String::new()));
    let first = bench.web_client.get("/console/keys").follow("a/");
    let second = first.follow("Next page");
    let third = second.follow("Next page").assert_lacks("Next page");
    let links = [&first, &second, &third].into_iter().flat_map(|page| page.all("href"));
    let numbers = links.filter_map(|to| to.split_once("view?key=a/")?.1.parse::<u32>().ok());
    assert!(numbers.eq(0..120));
    bench
        .web_client
        .get("/console/keys?prefix=a/11")
        .assert_contains(">119<")
        .assert_lacks(">109<");
}

#[test]
fn with_very_many_keys_a_page_reads_a_part_and_says_so() {
    let bench = Bench::new();
    bench.put_many(101_000, |number| (format!("synod/tasks/q/wait/{number}"), String::new()));
    bench.line_up("zone", "");
    let web_client = &bench.web_client;
    web_client
        .get("/console/keys")
        .assert_contains(">synod/<")
        .assert_contains(">zone/<")
        .assert_lacks("lower bounds");
    web_client.get("/console/tasks").assert_contains(">20,000<").assert_contains("lower bounds");
    web_client.get("/").assert_lacks("<h1>No problems found</h1>").assert_contains("101,001");
    web_client
        .get("/console/locks")
        .assert_contains("No locks found in these 100,000")
        .follow("Next page")
        .assert_contains(">zone<");
}
