//! The HTTP API and the console.

use synod_testkit::web_client::Page;

use super::*;

fn header<'a>(page: &'a Page, name: &str) -> &'a str {
    page.head.lines().find_map(|line| line.strip_prefix(&format!("{name}: "))).unwrap_or_default()
}

#[test]
fn ranges_and_conditions_follow_http() {
    let (f, url) = (Fixture::start(1, &[]), &format!("{ROOT}/a%20b/c"));
    f.web.get(url).is(404);
    let contents = "0123456789".repeat(300_000);
    let created = f.web.send("PUT", url, &contents).is(201).assert_contains("a b/c");
    let (tag, head) = (header(&created, "etag"), f.web.send("HEAD", url, "").is(200));
    assert_eq!(
        (header(&head, "content-length"), header(&head, "etag"), &*head.html),
        ("3000000", tag, "")
    );
    for (asked, range) in [
        ("1048570-2097160", 1_048_570..2_097_161),
        ("-3", 2_999_997..3_000_000),
        ("2999999-99999999999999999999999", 2_999_999..3_000_000),
        ("5-", 5..3_000_000),
    ] {
        let page =
            f.web.with("Range", &format!("bytes={asked}")).with("If-Range", tag).get(url).is(206);
        assert_eq!(
            header(&page, "content-range"),
            format!("bytes {}-{}/3000000", range.start, range.end - 1)
        );
        assert!(page.html == contents[range], "{asked}");
    }
    for (asked, status) in [("3000000-", 416), ("-0", 416), ("5-1", 200), ("0-1,3-4", 200)] {
        f.web.with("Range", &format!("bytes={asked}")).get(url).is(status);
    }
    f.web.with("If-None-Match", tag).get(url).is(304);
    f.web.with("If-None-Match", "*").send("PUT", url, "new").is(412);
    f.web.with("Content-Range", "bytes 0-2/9").send("PUT", url, "new").is(400);
    f.web.send("PUT", url, "new").is(201);
    assert_eq!(f.web.with("Range", "bytes=1-").with("If-Range", tag).get(url).is(200).html, "new");
    f.web.with("If-Match", tag).send("DELETE", url, "").is(412);
    f.web.with("Origin", "http://other.example").send("DELETE", url, "").is(403);
    f.web.with("Host", "other.example").with("User-Agent", "Mozilla/5.0").get(url).is(403);
    f.web.send("DELETE", url, "").is(204);
    f.web.get(url).is(404);
}

#[test]
fn one_of_several_writes_with_the_same_condition_wins() {
    let (f, url) = (Fixture::start(1, &[]), &format!("{ROOT}/d/a"));
    f.web.with("If-Match", "*").send("PUT", url, "").is(412);
    for size_bytes in [1, 100_000] {
        let created = f.web.send("PUT", url, "old").is(201);
        let web = &f.web.with("If-Match", header(&created, "etag"));
        let writes = [("PUT", "a"), ("PUT", "b"), ("DELETE", ""), ("PUT", "c"), ("DELETE", "")];
        let mut results = Vec::from(std::thread::scope(|scope| {
            let running = writes.map(|(method, text)| {
                scope.spawn(move || (web.send(method, url, &text.repeat(size_bytes)).status, text))
            });
            running.map(|write| write.join().unwrap())
        }));
        results.retain(|(status, _)| ![404, 412].contains(status));
        match results[..] {
            [(201, text)] => assert!(f.web.get(url).is(200).html == text.repeat(size_bytes)),
            [(204, _)] => assert_eq!(f.web.get(url).status, 404),
            _ => panic!("{results:?}"),
        }
    }
    f.web.send("PUT", url, "old").is(201);
    let page = f.web.get(url);
    let (tag, date) = (header(&page, "etag"), header(&page, "last-modified"));
    f.web.with("If-Modified-Since", date).get(url).is(304);
    f.web.with("If-Modified-Since", date).with("If-None-Match", "\"other\"").get(url).is(200);
    f.web.with("If-Modified-Since", "Sat, 01 Jan 2000 00:00:00 GMT").get(url).is(200);
    f.web.with("If-Range", date).with("Range", "bytes=1-").get(url).is(206);
    f.web.with("If-None-Match", tag).send("PUT", url, "new").is(412);
    let new = f.web.with("If-Unmodified-Since", date).send("PUT", url, "new").is(201);
    assert_eq!(f.web.with("If-Match", header(&new, "etag")).get(url).is(200).html, "new");
}

#[test]
fn the_console_shows_names_as_text_and_contents_only_as_downloads() {
    let f = Fixture::start(1, &[]);
    f.wait(f.files.put("<b>'\"; ?#%é.html", "<script>alert(1)</script>"));
    let page = f.web.get("/console/files").is(200).assert_lacks("<b>'").assert_lacks("alert(1)");
    let download =
        f.web.get(&page.all("href").find(|link| link.starts_with(ROOT)).unwrap()).is(200);
    assert_eq!(download.html, "<script>alert(1)</script>");
    assert_eq!(header(&download, "content-type"), "application/octet-stream");
    assert_eq!(header(&download, "x-content-type-options"), "nosniff");
    assert_eq!(
        header(&download, "content-disposition"),
        "attachment; filename*=UTF-8''%3Cb%3E%27%22%3B%20%3F%23%25%C3%A9.html"
    );
    assert!(header(&download, "content-security-policy").contains("sandbox"));
}
