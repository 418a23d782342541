//! The rules by which rows get their positions.

use proptest::prelude::*;
use serde_json::Value;
use synod_fuzz::Target;

use super::*;

fn index(fields: &[&str]) -> IndexDefinition {
    IndexDefinition { name: "i".into(), fields: fields.iter().map(|&field| field.into()).collect() }
}

fn position(value: &str) -> Key {
    index(&["/a"]).position(&7.into(), format!(r#"{{"a":{value}}}"#).as_bytes()).expect(value)
}

#[test]
fn a_position_has_these_bytes() {
    let row = br#"{"a":"hi","b":[0,-12.50],"c":true}"#;
    let found = index(&["/a", "/b/1", "/c", "/d"]).position(&"k".into(), row).unwrap();
    assert_eq!(&found.stored()[..], b"\x40jk\0\x30\x7f\xfd\xcc\xcb\xc8\xff\x21\x10\x02k");
}

#[test]
fn values_sort_by_type_and_then_exactly_and_spelling_does_not_matter() {
    let ascending = r#"null false true -1e99999 -1e400 -10 -9.5=-95e-1 -9 -0.01 0=-0=0.0=0e9 1e-400
        0.01=1e-2 1=1.0=10E-1=0.1e+1 9 10 9007199254740992 9007199254740993 1e99999999999999999999
        "" "\u0000" "\n"="\u000A" "/"="\/" "1" "a"="\u0061" "a\u0000" "ab" "é"="\u00e9" "\ud800"
        "😀"="\ud83d\ude00""#;
    let groups =
        ascending.split_whitespace().map(|same| Vec::from_iter(same.split('=').map(position)));
    let groups = Vec::from_iter(groups);
    for pair in groups.windows(2) {
        assert!(pair[0][0] < pair[1][0], "{pair:?}");
    }
    for same in groups {
        assert!(same.iter().all(|other| *other == same[0]), "{same:?}");
        assert_eq!(index(&["/a"]).row_at(&same[0]), 7.into());
    }
}

#[test]
fn only_valid_json_with_a_scalar_in_the_first_field_has_an_entry() {
    let deep = format!(r#"{{"a":1,"b":{}{}}}"#, "[".repeat(128), "]".repeat(128));
    let without = r#"1 {} {"a":{}} {"a":[1]} {"b":{"a":1}} {"a":1,} {"a":1}x {"a":1 {"a":01} {"a":1.}
        {"a":+1} {"a":NaN} {"a":1,"b":"\x"} {"a":1,"b":"\u12"} {"a":1,2:3} {"a":1,"a":[]} {a:1}"#;
    let texts = without.split_whitespace().chain(["", &deep, "{\"a\":\"\n\"}"]);
    for row in texts.map(str::as_bytes).chain([&b"{\"a\":\"\xff\"}"[..]]) {
        assert_eq!(index(&["/a"]).position(&7.into(), row), None, "{}", row.escape_ascii());
    }
    for (pointer, row) in [
        ("/a", " {\n\"a\" : 2 , \"\\u0061\":\t1 } "),
        ("/x~1y/~01", r#"{"x/y":{"~1":1}}"#),
        ("/1/0", r#"[[],{"0":1}]"#),
    ] {
        assert_eq!(
            index(&[pointer]).position(&7.into(), row.as_bytes()),
            Some(position("1")),
            "{row}"
        );
    }
}

#[test]
fn a_single_bound_stays_within_its_type() {
    let selected = |from, to| {
        let span = index(&["/a"]).select(&[], from, to).unwrap();
        let all = ["null", "true", "-1", "5", "6", r#""5""#].into_iter();
        Vec::from_iter(all.filter(|value| span.contains(&position(value)))).join(" ")
    };
    assert_eq!(selected(Some("5"), None), "5 6");
    assert_eq!(selected(None, Some("6")), "-1 5");
    assert_eq!(selected(None, Some(r#""6""#)), r#""5""#);
    assert!(index(&["/a"]).select(&[], Some("2026"), Some(r#""2026-07""#)).is_err());
}

#[test]
fn a_long_value_is_in_every_range_that_has_it_but_cannot_be_searched_for() {
    let text = |length| format!(r#""{}""#, "x".repeat(length));
    let (index, whole, long) = (index(&["/a"]), text(512), text(513));
    assert!(index.select(&[], Some(&whole), Some(r#""y""#)).unwrap().contains(&position(&long)));
    let equal = index.select(std::slice::from_ref(&whole), None, None).unwrap();
    assert!(equal.contains(&position(&whole)) && !equal.contains(&position(&long)));
    for refused in [&long, "1e99999", "ann", "[]", ""] {
        assert!(index.select(&[refused.into()], None, None).is_err(), "{refused}");
    }
    assert!(index.select(&[whole], Some("1"), None).is_err());
}

/// Whatever another parser reads must have the position of the value that it has found.
#[test]
fn fuzz() {
    let seeds = [r#"{"a":"x\n\u00e9\ud83d\ude00","b":[0,-1.5e3]}"#, r#"{"b":{"1":null},"a":true}"#];
    let words = r#""a": "b": \u \ud800 \ " [ ] { } , . e- 0 99999 null é"#;
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: seeds.map(Vec::from).into(),
        dictionary: words.split(' ').map(str::as_bytes).collect(),
        max_input_bytes: 2000,
        quick_count: 10_000,
    };
    target.run(&|row| {
        let (both, key) = (index(&["/a", "/b/1"]), Key::from(7));
        let found = both.position(&key, row);
        assert!(found.iter().all(|found| both.row_at(found) == key));
        let parsed = serde_json::from_slice::<Value>(row);
        match parsed.as_ref().map(|document| document.pointer("/a")) {
            Ok(None | Some(Value::Array(_) | Value::Object(_))) => assert_eq!(found, None),
            // The other parser rounds it.
            Ok(Some(Value::Number(_))) => assert!(found.is_some()),
            Ok(Some(value)) => {
                assert_eq!(index(&["/a"]).position(&key, row), Some(position(&value.to_string())));
            }
            Err(_) => {}
        }
        format!("{:?} {}", found.map(|found| found.stored()[0]), parsed.is_ok())
    });
}

proptest! {
    #[test]
    fn numbers_sort_as_numbers(a in prop::num::f64::NORMAL, b in -2000..2000) {
        let b = f64::from(b) / 8.0;
        prop_assert_eq!(position(&format!("{a:e}")), position(&a.to_string()));
        for a in [a, a % 250.0, (a % 250.0).round()] {
            let order = position(&a.to_string()).cmp(&position(&b.to_string()));
            prop_assert_eq!(Some(order), a.partial_cmp(&b));
        }
    }
}
