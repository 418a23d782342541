//! Forms, policies and expiry rules.

use base64::prelude::{BASE64_STANDARD, Engine};
use synod_fuzz::Target;
use synod_request::files::{ContentId, FileInfo, Layout, Version};
use synod_request::objects::property::{PUBLIC_ACCESS_BLOCK, TAGS};
use synod_request::objects::{Attributes, Multipart, Object};

use super::*;

const FORM: &str = "--x\r\nContent-Disposition: form-data; name=\"Key\"\r\n\r\nin/${filename}\r\n\
    --x\r\ncontent-disposition: form-data; filename=\"C:\\a; name=b\"; name=file\r\n\r\n\
    \r\n--y--x\r\n\r\n--x--";
const POLICY: &str = r#"{"Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/p/*.?g"},
    {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:ListBucket"],
     "Resource": ["arn:aws:s3:::b"], "Condition": {"StringLike": {"s3:prefix": "p/*"}}}]}"#;
const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><And>\
    <Prefix>t/</Prefix><Tag><Key>a</Key><Value>b c</Value></Tag>\
    <ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>\
    <Expiration><Days>2</Days></Expiration>\
    </Rule><Rule><Status>Disabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule>\
    <Rule><Status>Enabled</Status><Prefix>u/</Prefix><AbortIncompleteMultipartUpload>\
    <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
    </LifecycleConfiguration>";

fn post() -> Request {
    parse("POST /b\ncontent-type: multipart/form-data; boundary=x").unwrap().unwrap()
}

/// The form and its file, from a body that arrives in reads of `step` bytes.
fn read_form(body: &[u8], step: usize) -> Option<(Form, Vec<u8>)> {
    let (mut reader, mut reads) = (FormReader::new(&post()).unwrap(), body.chunks(step));
    let form = reads.find_map(|input| reader.fields(input).transpose())?.ok()?;
    let mut file = reader.file(&[]).ok()?.to_vec();
    for input in reads {
        file.extend_from_slice(&reader.file(input).ok()?);
    }
    reader.is_complete().then_some((form, file))
}

#[test]
fn a_form_may_be_split_anywhere_but_not_cut() {
    for at in 1..FORM.len() {
        let (form, file) = read_form(FORM.as_bytes(), at).unwrap();
        assert_eq!(form.field("key"), Some("in/a; name=b"));
        assert_eq!(file, b"\r\n--y--x\r\n");
        assert_eq!(read_form(&FORM.as_bytes()[..at], 7), None, "cut at {at}");
    }
    assert!(FormReader::new(&post()).unwrap().fields(&vec![b'a'; 70_000]).is_err());
}

#[test]
fn a_policy_allows_only_what_it_names() {
    let policy = Policy::parse("b", POLICY.as_bytes()).unwrap();
    let reads = ["b/p/a.b/c.ég", "b/p/.pg", "b/p/a.g", "b/p/a.pgx", "b/q/p/a.pg"];
    let reads = reads.map(|path| policy.allows(Action::GetObject, path));
    assert_eq!(reads, [true, true, false, false, false]);
    let lists = ["b/p/", "b/p/a", "b/p", "b"].map(|path| policy.allows(Action::ListBucket, path));
    assert_eq!(lists, [true, true, false, false]);
    assert!(!policy.allows(Action::PutObject, "b/p/a.pg") && !policy.has_writes());
}

#[test]
fn a_policy_with_any_part_that_cannot_be_enforced_is_refused() {
    for (old, new) in [
        ("Allow", "Deny"),
        (r#""Effect""#, r#""Effect": "Deny", "Effect""#),
        (r#""Statement""#, r#""Statement": [], "Statement""#),
        (r#""*""#, r#""ann""#),
        (r#""AWS""#, r#""Service": "s", "AWS""#),
        (r#""Resource""#, r#""NotResource": "x", "Resource""#),
        (r#""s3:prefix""#, r#""aws:Referer": "x", "s3:prefix""#),
        ("StringLike", "StringNotLike"),
        ("s3:GetObject", "s3:*"),
        ("b/p/", "b/${aws:username}/"),
        ("b/p/", "other/"),
    ] {
        assert!(Policy::parse("b", POLICY.replacen(old, new, 1).as_bytes()).is_err(), "{new}");
    }
}

#[test]
fn a_public_access_block_is_stored_whole_or_refused() {
    let parse = |options: &str| {
        let root = "PublicAccessBlockConfiguration";
        PublicAccessBlock::parse(format!("<{root}>{options}</{root}>").as_bytes())
    };
    let option = "<IgnorePublicAcls>true</IgnorePublicAcls>";
    let block = parse(option).unwrap();
    assert_eq!(block, PublicAccessBlock { ignores_acls: true, ..PublicAccessBlock::default() });
    assert_eq!(
        PublicAccessBlock::of(&[(PUBLIC_ACCESS_BLOCK.into(), block.stored())].into()),
        block
    );
    for bad in [option.repeat(2), option.replace("true", "yes"), option.replace("Acls", "Lists")] {
        assert_eq!(parse(&bad).unwrap_err().code, Code::MalformedXML, "{bad}");
    }
}

fn object(path: &str, size_bytes: u64, tags: &str, modified_ms: u64) -> Object {
    let (id, layout) = (ContentId(1), Layout::DEFAULT);
    let file = FileInfo { path: path.into(), id, size_bytes, modified_ms, layout };
    let properties = [(TAGS.into(), tags.into())].into();
    Object { file, attributes: Attributes { etag: String::new(), properties }, part_count: 0 }
}

#[test]
fn a_rule_is_due_at_the_midnight_after_its_days_if_all_its_filters_match() {
    let stored = Lifecycle::parse(RULES.as_bytes()).unwrap().into_xml();
    let rules = Lifecycle::parse(stored.as_bytes()).unwrap();
    let due = |path: &str, size_bytes: u64, tags: &str| {
        rules.expiry(&object(path, size_bytes, tags, 150), 100).map(|(due, _)| due)
    };
    assert_eq!(due("b/t/k", 8, "a=b+c&d=e"), Some(400));
    for (path, size, tags) in [("b/u/k", 8, "a=b+c"), ("b/t/k", 9, "a=b+c"), ("b/t/k", 8, "a=b")] {
        assert_eq!(due(path, size, tags), None);
    }
    assert_eq!(rules.prefixes(), ["t/"]);
}

#[test]
fn no_wrong_clock_ends_a_rules_days_early() {
    let rules = Lifecycle::parse(RULES.as_bytes()).unwrap();
    let decide = |created_ms: u64, now_ms: u64, age_ms: u64| {
        let clock = ExpiryClock { now_ms, counted_ms: now_ms, day_ms: 100 };
        let aborts = |path: &str| {
            let upload = Version { path: path.into(), id: ContentId(1) };
            rules.aborts(&Multipart { upload, created_ms, properties: [].into() }, age_ms, clock)
        };
        assert!(!aborts("b/t/k"));
        (aborts("b/u/k"), rules.deletes(&object("b/t/k", 8, "a=b+c", created_ms), age_ms, clock))
    };
    for start_ms in [1000, 1001, 1050, 1099] {
        for (behind_ms, ahead_ms) in [(0, 0), (1, 0), (0, 1), (4, 4), (1000, 0), (0, 1000)] {
            let at =
                |real_ms: u64| decide(start_ms - behind_ms, real_ms + ahead_ms, real_ms - start_ms);
            assert_eq!([1199, 1299, 1399].map(at), [(false, false), (true, false), (true, true)]);
        }
    }
    assert_eq!(decide(1000, 1199, 5000), (false, false));
}

#[test]
fn a_date_must_have_passed_by_the_cluster_time_and_by_the_counted_time() {
    let xml = RULES.replace("<Days>2</Days>", "<Date>1970-01-02T00:00:00Z</Date>");
    let rules = Lifecycle::parse(xml.as_bytes()).unwrap();
    let safe_ms = DAY_MS + 15 * 60_000;
    for (now_ms, counted_ms, is_due) in
        [(DAY_MS, safe_ms, true), (u64::MAX, safe_ms - 1, false), (DAY_MS - 1, u64::MAX, false)]
    {
        let clock = ExpiryClock { now_ms, counted_ms, day_ms: DAY_MS };
        assert_eq!(rules.deletes(&object("b/t/k", 8, "a=b+c", 0), 0, clock), is_due);
    }
}

#[test]
fn a_filter_that_is_not_understood_is_refused() {
    for filter in [
        "t/",
        "<prefix>t/</prefix>",
        "<Prefix><Value>t/</Value></Prefix>",
        "<Prefix>t/</Prefix><Prefix>u/</Prefix>",
        "<Tag/>",
        "<Not><Prefix>t/</Prefix></Not>",
    ] {
        let xml = RULES.replace("<Filter/>", &format!("<Filter>{filter}</Filter>"));
        assert_eq!(Lifecycle::parse(xml.as_bytes()).unwrap_err().code, Code::MalformedXML);
    }
}

#[test]
fn fuzz() {
    let form_policy = r#"{"expiration": "2030-01-01T00:00:00Z", "conditions":
        [{"bucket": "b"}, ["starts-with", "$key", "in/"], ["content-length-range", 1, 9]]}"#;
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    let public = acl::document(Some("public-read")).finish();
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: [FORM, POLICY, RULES, form_policy, tags, &public]
            .map(|own| own.as_bytes().to_vec())
            .into(),
        dictionary: vec![b"\r\n--x", b"${filename}", b"\"", b"*", b"4294967295", "é".as_bytes()],
        max_input_bytes: 20_000,
        quick_count: 2000,
    };
    target.run(&|input| {
        let form = read_form(input, usize::MAX);
        assert_eq!(form, read_form(input, 61));
        let policy = BASE64_STANDARD.encode(input);
        let signed = format!("--x\r\nContent-Disposition: ; name=policy\r\n\r\n{policy}\r\n{FORM}");
        let outcomes = [
            form.is_some_and(|(form, _)| form.apply_to(&mut post()).is_ok()),
            read_form(signed.as_bytes(), usize::MAX).unwrap().0.check_policy("b", 0).is_ok(),
            Policy::parse("b", input).is_ok_and(|own| own.allows(Action::GetObject, "b/p/é.pg")),
            Lifecycle::parse(input).is_ok(),
            Tags::parse(input, 10).is_ok(),
            acl::parse(input).is_ok(),
        ];
        format!("{outcomes:?}")
    });
}
