//! Text as people, editors and tools save it, through whole jobs: the same result as of the clean file, or an
//! error that names the file and the cause.

use crate::support::{Bench, joined, run};
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use synod_jobs::input::codec::Codec;
use synod_jobs::streaming::files::open_text;
use synod_jobs::{Framing, InputFormat, JobError, JobSpec};

const TEXT: &str = "id,name,drink\n1,ann,tea\n2,žofie,milk\n3,𝄞 bob,tea\n\n4,eve,tea\n";

fn packed(codec: Codec, bytes: &[u8]) -> Vec<u8> {
    match codec {
        Codec::Gz => {
            let mut out = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            out.write_all(bytes).unwrap();
            out.finish().unwrap()
        }
        Codec::Zst => zstd::encode_all(bytes, 1).unwrap(),
        Codec::Bz2 => {
            let mut out = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
            out.write_all(bytes).unwrap();
            out.finish().unwrap()
        }
    }
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
}

/// The same text in all the ways that change no line of it.
fn ways(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let windows = text.replace('\n', "\r\n");
    let mixed = text.replacen('\n', "\r\n", 2);
    vec![
        ("plain", text.as_bytes().to_vec()),
        ("mark", format!("\u{feff}{text}").into_bytes()),
        ("crlf", windows.clone().into_bytes()),
        ("cr", text.replace('\n', "\r").into_bytes()),
        ("mixed", mixed.into_bytes()),
        ("mark-crlf", format!("\u{feff}{windows}").into_bytes()),
        ("utf16-le", utf16(text, u16::to_le_bytes)),
        ("utf16-be", utf16(text, u16::to_be_bytes)),
        ("utf16-crlf", utf16(&windows, u16::to_le_bytes)),
    ]
}

/// A job over one file as the command line runs it.
fn spec(bench: &Bench, job: &str, path: &Path) -> JobSpec {
    let mut spec = bench.spec(job, &[path]);
    spec.format = InputFormat::text();
    if job == "fieldcount" {
        spec.options.insert("field".into(), "3".into());
        spec.options.insert("separator".into(), ",".into());
    }
    spec
}

fn output(spec: &JobSpec) -> Result<String, JobError> {
    run(spec)?;
    Ok(String::from_utf8(joined(&spec.output)).unwrap())
}

#[test]
fn text_gives_the_same_result_however_it_is_saved_and_packed() {
    let bench = Bench::new();
    let clean = bench.file("clean", TEXT.as_bytes());
    for job in ["wordcount", "fieldcount", "sort"] {
        let expected = output(&spec(&bench, job, &clean)).unwrap();
        assert!(expected.contains("tea"), "{expected}");
        for (way, bytes) in ways(TEXT) {
            let mut files = vec![bench.file(way, &bytes)];
            let packings = if job == "sort" { &Codec::ALL[..] } else { &[] };
            for &codec in packings {
                let name = format!("{way}.{}", codec.extension());
                files.push(bench.file(&name, &packed(codec, &bytes)));
            }
            for file in files {
                for split_bytes in [16, 1 << 20] {
                    let mut spec = spec(&bench, job, &file);
                    spec.split_bytes = Some(split_bytes);
                    let found = output(&spec).unwrap();
                    assert_eq!(found, expected, "{job} {} {split_bytes}", file.display());
                }
                let mut spec = spec(&bench, job, &file);
                spec.format.lines_per_split = Some(2);
                assert_eq!(output(&spec).unwrap(), expected, "{job} {}", file.display());
            }
        }
    }
}

#[test]
fn a_large_file_in_utf_16_is_one_split_also_if_it_could_be_cut_at_its_blocks() {
    let bench = Bench::new();
    let mut random = fastrand::Rng::with_seed(5);
    let text: String = (0..60_000).map(|_| format!("{:x} é\n", random.u64(..))).collect();
    let clean = bench.file("clean", text.as_bytes());
    let sorted = |path: &Path| {
        let mut spec = spec(&bench, "sort", path);
        (spec.split_bytes, spec.reduces) = (Some(100_000), Some(3));
        let summary = run(&spec).unwrap();
        (summary.splits, joined(&spec.output))
    };
    let (splits, expected) = sorted(&clean);
    assert!(splits > 1);
    let bytes = utf16(&text, u16::to_le_bytes);
    for file in [
        bench.file("utf16", &bytes),
        bench.file("utf16.bz2", &packed(Codec::Bz2, &bytes)),
        bench.file("packed.log", &packed(Codec::Gz, text.as_bytes())),
    ] {
        assert!(fs::metadata(&file).unwrap().len() > 200_000);
        let (splits, found) = sorted(&file);
        assert!((splits, &found) == (1, &expected), "{} in {splits}", file.display());
    }
}

#[test]
fn text_in_a_way_that_is_not_read_is_refused_by_name() {
    let bench = Bench::new();
    let utf32 = |text: &str| text.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();
    let unmarked = utf16(TEXT, u16::to_be_bytes)[2..].to_vec();
    let mut odd = utf16(TEXT, u16::to_le_bytes);
    odd.pop();
    let half: Vec<u8> =
        [0xfeff_u16, 0x61, 0xd834, 0x0a].iter().flat_map(|u| u.to_le_bytes()).collect();
    for (name, bytes, why) in [
        ("utf32", utf32("\u{feff}a\n"), "UTF-32"),
        ("unmarked", unmarked[..24].to_vec(), "UTF-16 without a byte order mark"),
        ("odd", odd, "incomplete character"),
        ("half", half, "offset 4: incomplete character"),
    ] {
        for packing in [None, Some(Codec::Gz)] {
            let (name, bytes) = match packing {
                None => (name.to_owned(), bytes.clone()),
                Some(codec) => (format!("{name}.gz"), packed(codec, &bytes)),
            };
            let path = bench.file(&name, &bytes);
            let error = output(&spec(&bench, "wordcount", &path)).unwrap_err();
            assert!(error.is_permanent() && !error.affects_whole_job(), "{error}");
            let message = error.to_string();
            assert!(message.contains(&format!("{name} ")) && message.contains(why), "{message}");
        }
    }
}

#[test]
fn who_asks_for_lines_gets_their_bytes_as_they_are() {
    let bench = Bench::new();
    let path = bench.file("in", b"\xef\xbb\xbfa\r\nb\rc\n");
    let utf16 = bench.file("utf16", &utf16("a\n", u16::to_le_bytes));
    let mut spec = bench.spec("sort", &[&path]);
    assert_eq!(output(&spec).unwrap(), "b\rc\n\u{feff}a\r\n");
    spec = bench.spec("sort", &[&utf16]);
    run(&spec).unwrap();
    assert_eq!(joined(&spec.output), b"\0\n\xff\xfea\0\n");
    // Bytes of equal length are no text, whatever they begin with.
    let records = bench.file("records", b"\xff\xfe\x1f\x8b\x08\0PK\x03\x04\xef\xbb\xbf");
    spec = bench.spec("sort", &[&records]);
    spec.format = InputFormat::text();
    spec.options.insert("record".into(), "13".into());
    run(&spec).unwrap();
    assert_eq!(joined(&spec.output), fs::read(&records).unwrap());
}

#[test]
fn what_is_packed_is_told_by_its_content_where_its_name_says_nothing() {
    let bench = Bench::new();
    let clean = bench.file("clean", TEXT.as_bytes());
    let expected = output(&spec(&bench, "sort", &clean)).unwrap();
    for codec in Codec::ALL {
        let bytes = packed(codec, TEXT.as_bytes());
        for name in ["access.log", "ACCESS.GZ", "access"] {
            let mut spec = spec(&bench, "sort", &bench.file(name, &bytes));
            assert_eq!(output(&spec).unwrap(), expected, "{name} {codec:?}");
            spec.format.keep_compressed = true;
            spec.output = bench.path(&format!("kept-{name}-{codec:?}"));
            run(&spec).unwrap();
            assert!(joined(&spec.output) != expected.as_bytes(), "{name} {codec:?}");
        }
    }
    let mut tar = Vec::new();
    let mut header = [0; 512];
    header[..5].copy_from_slice(b"a.txt");
    header[148..156].fill(b' ');
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    tar.extend_from_slice(&header);
    tar.extend_from_slice(&[0; 1024]);
    for (name, bytes, way) in [
        ("report.log", &b"PK\x03\x04\x14\0\0\0\x08\0"[..], "zip"),
        ("data", b"\xfd7zXZ\0\0\x04", "xz"),
        ("data", b"7z\xbc\xaf\x27\x1c\0\x04", "7z"),
        ("data", b"Rar!\x1a\x07\x01\0", "rar"),
        ("data", b"\x1f\x9d\x90a", "Z"),
        ("data", b"\x04\x22\x4d\x18d", "lz4"),
        ("data", &tar, "tar"),
        ("data.tgz", &packed(Codec::Gz, &tar), "tar"),
        ("data.tar.gz", &packed(Codec::Gz, &tar), "tar"),
        (
            "data.gz",
            &packed(Codec::Gz, &packed(Codec::Gz, b"twice")),
            "gz inside a compressed file",
        ),
    ] {
        let path = bench.file(name, bytes);
        let error = output(&spec(&bench, "sort", &path)).unwrap_err();
        assert!(matches!(&error, JobError::BadCompression { path: named, .. } if *named == path));
        let why = format!("Synod cannot decompress {way}; only gz, zst and bz2");
        assert!(error.to_string().contains(&why), "{error}");
    }
}

#[test]
fn a_name_of_something_packed_is_refused_unless_it_is_to_be_read_as_it_is() {
    let bench = Bench::new();
    for extension in ["zip", "7z", "rar", "Z", "tar", "lzma", "xz", "lz4"] {
        let path = bench.file(&format!("in.{extension}"), b"whatever\n");
        let mut spec = spec(&bench, "sort", &path);
        let message = output(&spec).unwrap_err().to_string();
        assert!(message.contains(&format!("Synod cannot decompress {extension}")), "{message}");
        assert!(message.contains("--keep-compressed"), "{message}");
        spec.format.keep_compressed = true;
        assert_eq!(output(&spec).unwrap(), "whatever\n", "{extension}");
    }
    // A job that reads whole files may know what is in them.
    let mut whole = spec(&bench, "sort", &bench.file("whole.zip", b"PK\x03\x04"));
    whole.format.framing = Framing::Whole;
    run(&whole).unwrap();
    assert_eq!(joined(&whole.output), b"PK\x03\x04\n");
}

#[test]
fn zeros_behind_the_end_of_a_packed_file_are_no_part_of_it_and_other_bytes_are_an_error() {
    let bench = Bench::new();
    let mut random = fastrand::Rng::with_seed(9);
    let text: String = (0..60_000).map(|_| format!("{:x}\n", random.u64(..))).collect();
    let (first, second) = text.split_at(text.len() / 3);
    let expected = output(&spec(&bench, "sort", &bench.file("clean", text.as_bytes()))).unwrap();
    for codec in Codec::ALL {
        let members = [packed(codec, first.as_bytes()), packed(codec, second.as_bytes())].concat();
        for (zeros, behind) in [(1, ""), (1_000, ""), (3_000_000, ""), (0, "x"), (700, "x")] {
            let bytes = [&members[..], &vec![0; zeros], behind.as_bytes()].concat();
            let path: PathBuf = bench.file(&format!("in.{}", codec.extension()), &bytes);
            for split_bytes in [150_000, 1 << 30] {
                let mut spec = spec(&bench, "sort", &path);
                spec.split_bytes = Some(split_bytes);
                let found = output(&spec);
                let case = format!("{codec:?} {zeros} {behind} {split_bytes}");
                if behind.is_empty() {
                    assert!(found.unwrap() == expected, "{case}");
                } else {
                    let error = found.unwrap_err();
                    assert!(matches!(error, JobError::BadCompression { .. }), "{case}: {error}");
                }
            }
            // The same to whoever prints it.
            let mut printed = String::new();
            let read = open_text(&path).unwrap().read_to_string(&mut printed);
            assert_eq!(read.is_ok(), behind.is_empty(), "{codec:?} {zeros}");
            assert!(!behind.is_empty() || printed == text, "{codec:?} {zeros}");
        }
    }
}
