//! People's tables, as spreadsheets write them: what is a field, and what is told of lines that are left out.

use crate::support::{Bench, joined, run, sorted_lines};
use std::path::Path;
use synod_jobs::framing::InputFormat;
use synod_jobs::input_warnings::warnings;
use synod_jobs::{JobSpec, JobSummary};

fn with(mut spec: JobSpec, options: &[(&str, &str)]) -> JobSpec {
    spec.options = options.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    spec
}

/// What the job gives, whatever the splits and the number of reduce tasks; lines sorted.
#[track_caller]
fn check(
    bench: &Bench,
    (job, inputs): (&str, &[&Path]),
    options: &[(&str, &str)],
    expected: &[&str],
) -> JobSummary {
    let mut first: Option<JobSummary> = None;
    for (split, reduces) in [(1, 3), (20, 2), (1 << 20, 1)] {
        let mut spec = with(bench.spec(job, inputs), options);
        (spec.split_bytes, spec.reduces) = (Some(split), Some(reduces));
        spec.format = InputFormat::text();
        let summary = run(&spec).unwrap();
        let lines = sorted_lines(&joined(&spec.output));
        let lines: Vec<_> = lines.iter().map(|line| String::from_utf8_lossy(line)).collect();
        assert_eq!(lines, expected, "{job} {options:?} {split}");
        let first = first.get_or_insert_with(|| summary.clone());
        for counter in first.manifest.counters.user.keys().filter(|name| *name != "input_lines") {
            assert_eq!(user(&summary, counter), user(first, counter), "{job} {split} {counter}");
        }
        assert_eq!(warnings_of(&summary), warnings_of(first), "{job} {split}");
    }
    first.unwrap()
}

fn warnings_of(summary: &JobSummary) -> Vec<String> {
    warnings(&summary.manifest.counters)
}

fn user(summary: &JobSummary, counter: &str) -> u64 {
    summary.manifest.counters.user.get(counter).copied().unwrap_or(0)
}

const DRINKS: &str = concat!(
    r#"1,"Smith, John","tea"
2,"Smith, John",tea
3,"the ""old"" one",coffee
4,5" pipe,"tea"
"#,
    "5,plain,\"with\ttab\"\n"
);

#[test]
fn a_field_in_quotes_is_one_and_the_same_value_as_one_without() {
    let bench = Bench::new();
    let table = bench.file("drinks.csv", DRINKS.as_bytes());
    let semicolons = bench.file("drinks-2.csv", DRINKS.replace(',', ";").as_bytes());
    for (path, separator, name) in
        [(&table, ",", "Smith, John\t2"), (&semicolons, ";", "Smith; John\t2")]
    {
        for job in ["fieldcount", "top-k"] {
            let by = |field| [("field", field), ("separator", separator)];
            let names = ["5\" pipe\t1", name, "plain\t1", "the \"old\" one\t1"];
            check(&bench, (job, &[path]), &by("2"), &names);
            let drinks = ["\"with\ttab\"\t1", "coffee\t1", "tea\t3"];
            let summary = check(&bench, (job, &[path]), &by("3"), &drinks);
            assert_eq!(warnings_of(&summary), [""; 0]);
        }
        let options = [("field", "3"), ("separator", separator)];
        let drinks = ["\"with\ttab\"", "coffee", "tea"];
        check(&bench, ("distinct", &[path]), &options, &drinks);
    }
}

#[test]
fn values_with_tabs_are_ordered_by_top_k_alike_in_one_pass_and_in_two() {
    let bench = Bench::new();
    let lines: Vec<String> = (0..40).map(|n| format!("\"{}\t{n}\",x\n", n % 7)).collect();
    let table = bench.file("in", lines.concat().as_bytes());
    let outputs = [1, 4].map(|reduces| {
        let options = [("field", "1"), ("separator", ","), ("k", "9")];
        let mut spec = with(bench.spec("top-k", &[&table]), &options);
        spec.reduces = Some(reduces);
        run(&spec).unwrap();
        joined(&spec.output)
    });
    assert!(outputs[0].starts_with(b"\"0\t0\"\t1\n\"0\t14\"\t1\n"));
    assert_eq!(outputs[0], outputs[1]);
}

#[test]
fn a_join_finds_keys_in_quotes_and_says_so_if_no_key_is_on_both_sides() {
    let bench = Bench::new();
    let left = bench.file("people.csv", b"\"Smith, John\",7\n\"Doe\",8\n");
    let right = bench.file("drinks.csv", b"tea,\"Smith, John\"\ncoffee,Doe\n");
    let options = [("left", "people.csv"), ("right_field", "2"), ("separator", ",")];
    let expected =
        ["Doe\t\"Doe\",8\tcoffee,Doe", "Smith, John\t\"Smith, John\",7\ttea,\"Smith, John\""];
    let inputs: &[&Path] = &[&left, &right];
    let summary = check(&bench, ("join", inputs), &options, &expected);
    let keys = ["keys_on_both_sides", "keys_on_one_side"].map(|name| user(&summary, name));
    assert_eq!((keys, warnings_of(&summary)), ([2, 0], vec![]));
    let options = [("left", "people.csv"), ("separator", ",")];
    let summary = check(&bench, ("join", inputs), &options, &[]);
    let message = warnings_of(&summary);
    assert!(
        message.len() == 1 && message[0].starts_with("no key occurs on both sides"),
        "{message:?}"
    );
}

#[test]
fn quotes_between_blanks_are_text_and_so_they_are_where_a_quote_separates() {
    let bench = Bench::new();
    let log = bench.file(
        "log",
        br#"a - "GET /" "" "x"
b - "GET /" "" "y"
"#,
    );
    for (field, expected) in [("2", "GET /\t2"), ("4", "\t2"), ("3", " \t2")] {
        let options = [("field", field), ("separator", "\"")];
        let summary = check(&bench, ("fieldcount", &[&log]), &options, &[expected]);
        assert_eq!(summary.manifest.counters.user, [].into());
    }
    let path = bench.file("in", b"say \"hello you\"\nsay \"hello\n");
    let summary = check(&bench, ("fieldcount", &[&path]), &[("field", "2")], &["\"hello\t2"]);
    assert_eq!(summary.manifest.counters.user, [].into());
}

#[test]
fn quotes_are_text_where_one_space_or_one_tab_separates() {
    let bench = Bench::new();
    let request = b"h - - [01/Jan/2020:00:00:00 +0000] \"GET /a HTTP/1.1\" 200 17\n";
    let log = bench.file("access.log", request);
    let output = bench.file("output", b"\"Smith\t2\n\"Doe\"\t1\n");
    for (path, field, separator, expected) in [
        (&log, "7", " ", &["/a\t1"][..]),
        (&log, "9", " ", &["200\t1"]),
        (&output, "1", r"\t", &["\"Doe\"\t1", "\"Smith\t1"]),
    ] {
        let options = [("field", field), ("separator", separator)];
        let summary = check(&bench, ("fieldcount", &[path]), &options, expected);
        assert_eq!(summary.manifest.counters.user, [].into());
    }
}

#[test]
fn a_wide_line_with_a_quote_near_its_end_is_read_in_no_time() {
    let bench = Bench::new();
    let path = bench.file("wide.csv", format!("{}\"b\"\n", "a,".repeat(1 << 20)).as_bytes());
    let mut spec = with(bench.spec("fieldcount", &[&path]), &[("separator", ",")]);
    spec.reduces = Some(1);
    let begun = std::time::Instant::now();
    run(&spec).unwrap();
    // Where each field had the rest of the line searched, it took minutes.
    assert!(begun.elapsed().as_secs() < 15, "{:?}", begun.elapsed());
    assert_eq!(joined(&spec.output), b"a\t1\n");
}

#[test]
fn a_line_break_inside_quotes_does_not_end_the_record() {
    let bench = Bench::new();
    let table = "1,\"tea\n2,\"\"milk\"\"\n\",x\n2,tea,\"y\"\n\"1\",\"tea\n2,\"\"milk\"\"\n\",x";
    for (name, end) in [("lf", "\n"), ("crlf", "\r\n"), ("cr", "\r")] {
        let path = bench.file(name, table.replace('\n', end).as_bytes());
        let by = |field| [("field", field), ("separator", ",")];
        for job in ["fieldcount", "top-k"] {
            check(&bench, (job, &[&path]), &by("1"), &["1\t2", "2\t1"]);
            let summary = check(&bench, (job, &[&path]), &by("3"), &["x\t2", "y\t1"]);
            assert_eq!(warnings_of(&summary), [""; 0]);
            let lines = ["\"\t2", "\"tea", "2,\"\"milk\"\"", "tea\t1"];
            let summary = check(&bench, (job, &[&path]), &by("2"), &lines);
            assert_eq!(summary.manifest.counters.map_records_in, 3);
        }
        check(&bench, ("distinct", &[&path]), &by("3"), &["x", "y"]);
    }
    let left = bench.file("left", b"\"a\nb\",7\n");
    let right = bench.file("right", b"7,x\n");
    let options = [("left", "left"), ("left_field", "2"), ("separator", ",")];
    check(&bench, ("join", &[&left, &right]), &options, &["7\t\"a", "b\",7\t7,x"]);
}

#[test]
fn records_of_several_lines_are_counted_once_wherever_splits_and_blocks_end() {
    let bench = Bench::new();
    let mut random = fastrand::Rng::with_seed(synod_features::seed(32));
    let pieces = ["\n", "\r\n", ",", "\"\"", "a", "9,x,9\n"];
    for (rows, max_pieces, splits) in [(60, 6, &[1, 7, 50][..]), (300, 9_000, &[700_001, 1 << 30])]
    {
        let mut table = String::new();
        for row in 0..rows {
            let count = random.usize(..max_pieces);
            let note: String = (0..count).map(|_| pieces[random.usize(..pieces.len())]).collect();
            table += &format!("\"{note}\",5\",{},\"{note}\"\n", row % 2);
            table += "plain,,1\n";
        }
        let path = bench.file(&format!("{rows}.csv"), table.as_bytes());
        let formats = [InputFormat::default(), InputFormat::text()];
        for (&split, format) in splits.iter().flat_map(|split| formats.clone().map(|f| (split, f)))
        {
            let options = [("field", "3"), ("separator", ",")];
            let mut spec = with(bench.spec("fieldcount", &[&path]), &options);
            (spec.split_bytes, spec.reduces, spec.format) = (Some(split), Some(1), format);
            let summary = run(&spec).unwrap();
            let expected = format!("0\t{}\n1\t{}\n", rows / 2, rows / 2 * 3);
            assert_eq!(String::from_utf8(joined(&spec.output)).unwrap(), expected, "{split}");
            assert_eq!(warnings_of(&summary), [""; 0]);
        }
    }
}

#[test]
fn a_quote_that_is_not_closed_is_text_and_causes_a_warning() {
    let bench = Bench::new();
    let path = bench.file("in", b"1,\"tea\n2,\"y\"\n3,\"milk\n4,x\n");
    let lines = ["\"milk\t1", "\"tea\t1", "x\t1", "y\t1"];
    let options = [("field", "2"), ("separator", ",")];
    let message =
        warnings_of(&check(&bench, ("fieldcount", &[&path]), &options, &lines)).join("\n");
    assert!(
        message.contains("2 of 4 lines have a field that does not end with its closing"),
        "{message}"
    );

    let far = bench.file("far", format!("a,\"\n{}a,\"x\"\n", "a,b\n".repeat(600_000)).as_bytes());
    let spec = with(bench.spec("fieldcount", &[&far]), &[("separator", ",")]);
    assert_eq!(user(&run(&spec).unwrap(), "lines_with_open_quotes"), 1);
    assert_eq!(joined(&spec.output), b"a\t600002\n");
}

#[test]
fn a_separator_that_is_on_no_line_is_told_of() {
    let bench = Bench::new();
    let path = bench.file("in", b"a;b\na;c\n");
    let lines = ["a;b\t1", "a;c\t1"];
    for job in ["fieldcount", "top-k"] {
        let options = [("field", "1"), ("separator", ",")];
        let summary = check(&bench, (job, &[&path]), &options, &lines);
        assert_eq!(
            warnings_of(&summary),
            ["no line contains the separator; each was treated as a single field"]
        );
    }
}

#[test]
fn many_lines_without_the_field_are_told_of_in_one_pass_and_in_two() {
    let bench = Bench::new();
    let path = bench.file("in", format!("{}x\nx\n", "a b\n".repeat(100)).as_bytes());
    let few = bench.file("few", format!("{}x\nx\n", "a b\n".repeat(300)).as_bytes());
    for job in ["fieldcount", "top-k"] {
        let summary = check(&bench, (job, &[&path]), &[("field", "2")], &["b\t100"]);
        let message = warnings_of(&summary);
        assert!(
            message[0].starts_with("2 of 102 lines do not have the selected field"),
            "{job}: {message:?}"
        );
        let summary = check(&bench, (job, &[&few]), &[("field", "2")], &["b\t300"]);
        assert_eq!((user(&summary, "lines_without_field"), warnings_of(&summary)), (2, vec![]));
    }
}

#[test]
fn lines_that_are_no_points_are_in_the_counters_of_the_whole_job() {
    let bench = Bench::new();
    let points = b"x,y\n1,1\n1,3\n9,8\n9,\nn/a,7\n";
    let path = bench.file("points.csv", points);
    for more in [&[][..], &[("assign", "true")]] {
        let options = [&[("centres", "1,1;9,9")], more].concat();
        let spec = with(bench.spec("k-means", &[&path]), &options);
        let summary = run(&spec).unwrap();
        assert_eq!(user(&summary, "malformed_lines"), 3, "{more:?}");
        assert_eq!(user(&summary, "malformed_first_lines"), 1, "{more:?}");
        let message = warnings_of(&summary);
        assert!(message[0].starts_with("3 of 6 lines do not match the format"), "{message:?}");
        let marker = std::fs::read_to_string(spec.output.join("_SUCCESS")).unwrap();
        assert!(marker.contains("\"malformed_lines\": 3"), "{marker}");
    }
    // A header is no reason for a warning, in several files neither.
    let files = [0, 1, 2].map(|n| bench.file(&format!("{n}.csv"), b"x,y\n1,1\n1,3\n9,8\n"));
    let files = files.each_ref().map(std::path::PathBuf::as_path);
    let spec = with(bench.spec("k-means", &files), &[("k", "2")]);
    let summary = run(&spec).unwrap();
    assert_eq!((user(&summary, "malformed_lines"), warnings_of(&summary)), (3, vec![]));
}

#[test]
fn points_are_read_out_of_tables_with_semicolons_quotes_and_decimal_commas() {
    let bench = Bench::new();
    let options = [("centres", "0,0;10,10")];
    let expected = "0\t2\t1 1.5\n1\t1\t9.5 8\n";
    for (name, table, separator) in [
        ("semicolons", "a;b\n1,5;1,5\n0,5;1,5\n9,5;8\n", None),
        ("quotes", "\"a\",\"b\"\n\"1.5\",\"1.5\"\n0.5,\"1.5\"\n\"9.5\",8\n", None),
        ("tabs", "a\tb\n1,5\t1,5\n0,5\t1,5\n9,5\t8\n", Some(("separator", r"\t"))),
    ] {
        let path = bench.file(name, table.as_bytes());
        let mut options = options.to_vec();
        options.extend(separator);
        let spec = with(bench.spec("k-means", &[&path]), &options);
        let summary = run(&spec).unwrap();
        assert_eq!(String::from_utf8(joined(&spec.output)).unwrap(), expected, "{name}");
        assert_eq!(warnings_of(&summary), [""; 0], "{name}");
    }
}

#[test]
fn a_job_that_has_understood_nothing_says_so() {
    let bench = Bench::new();
    let path = bench.file("in", b"nothing here;is what;they read\n");
    for (job, options) in [
        ("loganalysis", &[][..]),
        ("k-means", &[("centres", "1,1;2,2")]),
        ("k-means", &[("centres", "1,1;2,2"), ("assign", "true")]),
        ("fieldcount", &[("field", "9")]),
        ("fieldcount", &[("separator", ",")]),
        ("distinct", &[("field", "9")]),
        ("top-k", &[("field", "9")]),
    ] {
        let summary = run(&with(bench.spec(job, &[&path]), options)).unwrap();
        let message = warnings_of(&summary);
        assert!(
            message.len() == 1 && message[0].starts_with("no line "),
            "{job} {options:?}: {message:?}"
        );
    }
    let error = run(&with(bench.spec("k-means", &[&path]), &[("k", "2")])).unwrap_err();
    assert!(error.to_string().contains("1 of 1 lines are not valid points"), "{error}");
}
