//! Payloads and files: what servers wrote is read, what is written comes back, and nothing else gets through.

use crate::*;
use bytes::Bytes;
use crc::{CRC_64_REDIS, Crc};

const REDIS_8_HASH: &str = "\
    1900409452a30300001e1e00000006008161020101f400409452a303000009816202dffe020001ff0e00a20a94e9\
    600a96bf";
const REDIS_8_SET: &str = "140d0d0000000200816102dffe02ff0e0048b5b13a2c0c7268";
const REDIS_8_STREAM: &str = "\
    1b0110000000000000000100000000000000011d1d0000000a000101000101018161020001020100010001816202\
    0401ff01010101010000010101670101010100000000000000010000000000000001000000000000000001010163\
    2aa05eaca20100002aa05eaca2010000000100000000000000010000000000000001406440640000000e00513a49\
    135f6be47c";
const VALKEY_9_HASH: &str =
    "16020161c00100409452a30300000162c0feffffffffffffffff50001b664b69cd14c0d7";

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("it is hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}

fn summed(parts: &[&[u8]]) -> Vec<u8> {
    static CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);
    let mut bytes = parts.concat();
    bytes.extend(CRC.checksum(&bytes).to_le_bytes());
    bytes
}

fn sealed(body: &[u8]) -> Vec<u8> {
    summed(&[body, &[12, 0]])
}

fn field(name: &'static str, value: &'static str, expires_at: Option<u64>) -> Field {
    Field { name: name.into(), value: value.into(), expires_at }
}

fn stream(lengths: impl IntoIterator<Item = usize>) -> Stream {
    let entry = |(ms, length): (u64, usize)| StreamEntry {
        id: StreamId { ms, seq: u64::MAX / ms },
        fields: vec![((ms % 2).to_string().into(), vec![b'x'; length].into())],
    };
    let entries: Vec<_> = (1..).zip(lengths).map(entry).collect();
    let last_id = entries[entries.len() - 1].id;
    let pending =
        vec![Pending { id: last_id, consumer: "c".into(), delivered_at: 5, deliveries: 2 }];
    let consumers = vec![Consumer { name: "c".into(), seen_at: 7 }];
    let groups = vec![Group { name: "g".into(), last_id, entries_read: None, pending, consumers }];
    Stream { entries, last_id, entries_added: 1 << 40, groups, ..Stream::default() }
}

/// Payloads of many encodings, and what is in them.
fn samples() -> Vec<(Vec<u8>, Value)> {
    let both = || vec![Bytes::from("a"), Bytes::from("-2")];
    let ziplist = |head: &[u8]| {
        sealed(&[head, b"\x11\x11\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xfe\xfe\xff"].concat())
    };
    let hash = || Value::Hash(vec![field("a", "-2", None)]);
    let timed =
        || Value::Hash(vec![field("a", "1", Some(4_000_000_000_000)), field("b", "-2", None)]);
    let sorted = || Value::SortedSet(vec![("a".into(), -2.0)]);
    let mut samples = vec![
        (sealed(b"\0\xc1\x00\xff"), Value::String("-256".into())),
        (sealed(b"\0\xc3\x05\x09\x01ab\xa0\x01"), Value::String("ababababa".into())),
        (sealed(b"\x03\x01\x01a\x02-2"), sorted()),
        (sealed(b"\x09\x09\x01\x01a\x02\x01-2?\xff"), hash()),
        (sealed(b"\x0b\x0a\x02\0\0\0\x01\0\0\0\xfe\xff"), Value::Set(vec!["-2".into()])),
        (ziplist(&[10]), Value::List(both())),
        (ziplist(&[12]), sorted()),
        (ziplist(&[13]), hash()),
        (ziplist(&[14, 1]), Value::List(both())),
        (unhex(REDIS_8_SET), Value::Set(both())),
        (unhex(REDIS_8_HASH), timed()),
        (unhex(VALKEY_9_HASH), timed()),
    ];
    let values = samples.iter().map(|(_, value)| value.clone());
    let values: Vec<_> = values.chain([Value::Stream(stream(0..3))]).collect();
    samples.extend(values.into_iter().map(|value| (dump(&value), value)));
    samples
}

#[test]
fn old_new_and_own_encodings_are_read() {
    for (payload, value) in samples() {
        assert_eq!(restore(&payload).unwrap(), value);
    }
    let long = Value::Stream(stream((0..250).chain(4090..4100).chain(16_375..16_385)));
    assert_eq!(restore(&dump(&long)).unwrap(), long);
}

#[test]
fn an_entry_that_was_given_back_stays_pending() {
    let Ok(Value::Stream(stream)) = restore(&unhex(REDIS_8_STREAM)) else { panic!("no stream") };
    assert_eq!(stream.groups[0].pending[0].consumer, "");
    assert_eq!(stream.groups[0].consumers.len(), 2);
}

#[test]
fn a_wrong_footer_is_told_from_a_value_that_cannot_be() {
    for payload in [&b""[..], b"\0\x01a\x0a\0checksum", &summed(&[b"\0\x01a\xff\0"])] {
        assert!(restore(payload).unwrap_err().is_footer_error());
    }
    let corrupted = |spoil: fn(&mut Stream)| {
        let mut stream = stream(0..3);
        spoil(&mut stream);
        Value::Stream(stream)
    };
    for value in [
        Value::List(vec![]),
        Value::Set(vec!["a".into(), "b".into(), "a".into()]),
        Value::Hash(vec![field("a", "1", None), field("a", "2", None)]),
        Value::SortedSet(vec![("a".into(), f64::NAN)]),
        corrupted(|stream| stream.entries.swap(0, 1)),
        corrupted(|stream| stream.entries[1].fields.clear()),
        corrupted(|stream| stream.last_id.ms = 1),
        corrupted(|stream| stream.groups[0].consumers.clear()),
    ] {
        assert!(matches!(restore(&dump(&value)), Err(RdbError::Corrupt(_))), "{value:?}");
    }
}

#[test]
fn a_small_payload_cannot_become_a_huge_value() {
    let (mut shared, name) = (stream(0..100), Bytes::from(vec![0; 1_500_000]));
    shared.entries.iter_mut().for_each(|entry| entry.fields[0].0 = name.clone());
    for payload in [dump(&Value::Stream(shared)), sealed(b"\0\xc3\x02\x80\x10\0\0\0\0a")] {
        assert!(matches!(restore(&payload), Err(RdbError::TooLarge)));
    }
}

#[test]
fn whatever_is_accepted_of_changed_bytes_can_be_dumped_and_restored() {
    let mut rng = fastrand::Rng::with_seed(synod_features::seed(1));
    for payload in samples().into_iter().map(|(bytes, _)| bytes).chain([unhex(REDIS_8_STREAM)]) {
        for _ in 0..5_000 {
            let mut bytes = payload[..payload.len() - 8].to_vec();
            for _ in 0..rng.u8(1..4) {
                bytes[rng.usize(..payload.len() - 10)] = rng.u8(..) >> rng.u8(..4);
            }
            if let Ok(value) = restore(&summed(&[&bytes])) {
                assert_eq!(restore(&dump(&value)).unwrap(), value);
            }
        }
    }
}

fn file_of(value: &Value) -> Vec<u8> {
    let payload = dump(value);
    let (rdb_type, body) = payload[..payload.len() - 10].split_at(1);
    summed(&[b"REDIS0010\xfe\x03\xfd\x02\0\0\0", rdb_type, b"\x01k", body, b"\xff"])
}

#[test]
fn a_large_collection_in_a_file_comes_in_pieces() {
    let (whole, mut joined) = (stream([1000; 2000]), Stream::default());
    for record in Reader::new(&file_of(&Value::Stream(whole.clone()))[..]).unwrap() {
        let Ok(Record::Piece(piece)) = record else { panic!("{record:?}") };
        let Value::Stream(mut part) = piece.value else { panic!("no stream") };
        assert_eq!(piece.key, Key { database: 3, name: "k".into(), expires_at: Some(2000) });
        assert!(part.entries.len() < 1000);
        assert_eq!(piece.is_first, joined.entries.is_empty());
        joined.entries.append(&mut part.entries);
        joined = Stream { entries: joined.entries, ..part };
        assert_eq!(piece.is_last, joined == whole);
    }
    assert_eq!(joined, whole);
}

/// The records of a file with this header and body, which is followed by the string key `last`.
fn records(header: &str, body: &[u8]) -> Vec<Record> {
    let file = summed(&[header.as_bytes(), body, b"\0\x04last\x01v\xff"]);
    let mut records = Reader::new(&file[..]).unwrap().collect::<Result<Vec<_>, _>>().unwrap();
    assert!(matches!(records.pop(), Some(Record::Piece(piece)) if piece.key.name == "last"));
    records
}

/// The key `k` with the value in a payload.
fn key_record(payload: &[u8]) -> Vec<u8> {
    [&payload[..1], b"\x01k", &payload[1..payload.len() - 10]].concat()
}

fn whole(value: Value, expires_at: Option<u64>) -> [Record; 1] {
    let key = Key { database: 0, name: "k".into(), expires_at };
    [Record::Piece(Piece { key, value, is_first: true, is_last: true })]
}

#[test]
fn opcode_243_is_key_metadata_in_redis_and_a_slot_migration_in_valkey() {
    let metadata = b"\xf3\x02AAAA\x02\x05\0BBBB\x05\x02xy\x0412345678\0";
    let value = || Value::String("v".into());
    let body = [b"\xfd\x02\0\0\0\xf1", &metadata[..], b"\0\x01k\x01v"].concat();
    assert_eq!(records("REDIS0013", &body), whole(value(), Some(2000)));
    assert_eq!(restore(&sealed(&[&metadata[..], b"\0\x01v"].concat())).unwrap(), value());
    let slots = records("VALKEY080", b"\xf3\x03job\x02\x01\x05\x09\x09");
    assert_eq!(slots, [Record::ImportingSlots(vec![1..=5, 9..=9])]);
}

#[test]
fn hashes_take_their_field_names_from_templates() {
    let hash = || Value::Hash(vec![field("a", "1", None), field("b", "x", None)]);
    let (template, names) =
        (b"\xf2\x07\x02\x01a\x01b", b"\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff");
    let (packed, loose) = (b"\x0e\x0e\0\0\0\x03\0\x07\x01\x01\x01\x81x\x02\xff", b"\xc0\x01\x01x");
    for key in [[&b"\x1e\x01k"[..], packed].concat(), [&b"\x20\x01k\x07"[..], loose].concat()] {
        assert_eq!(records("REDIS0015", &[&template[..], &key].concat()), whole(hash(), None));
    }
    for body in
        [[&b"\x1d\0"[..], names, packed].concat(), [&b"\x1f\x01\x02\x01a\x01b"[..], loose].concat()]
    {
        assert_eq!(restore(&sealed(&body)).unwrap(), hash());
    }
}

#[test]
fn reading_goes_on_after_a_value_that_cannot_be_used() {
    let (mut unordered, mut disowned) = (stream([1000; 2000]), stream(0..3));
    unordered.entries.swap(1000, 1001);
    disowned.groups.push(disowned.groups[0].clone());
    for body in [
        key_record(&dump(&Value::Stream(unordered))),
        key_record(&dump(&Value::Stream(disowned))),
        key_record(&dump(&Value::SortedSet(vec![("a".into(), f64::NAN)]))),
        b"\x10\x01k\x03bad".to_vec(),
        b"\x04\x01k\x01\xc3\x01\x09\xff\x01v".to_vec(),
    ] {
        let last = records("REDIS0012", &body).pop();
        assert!(matches!(&last, Some(Record::Invalid(key, _)) if key.name == "k"), "{last:?}");
    }
    let path_hash = records("VALKEY081", b"\x17\x01k\x01\x01p\x01\x01f\x01v");
    assert!(matches!(&path_hash[..], [Record::Unsupported(_, kind)] if kind == "path hash"));
}

#[test]
fn a_stream_that_redis_loads_despite_wrong_counters_is_repaired() {
    let mut repaired = Stream { entries_added: 3, ..stream(0..3) };
    let mut wrong = Stream { entries_added: 1, last_id: StreamId::default(), ..repaired.clone() };
    wrong.groups[0].consumers.clear();
    repaired.groups[0].consumers = vec![Consumer::default()];
    repaired.groups[0].pending[0].consumer = Bytes::new();
    let read = records("REDIS0010", &key_record(&dump(&Value::Stream(wrong))));
    assert_eq!(read, whole(Value::Stream(repaired), None));
}

#[test]
fn a_file_that_is_cut_or_changed_anywhere_is_refused() {
    let read = |bytes: &[u8]| Reader::new(bytes)?.collect::<Result<Vec<_>, _>>();
    let file = file_of(&Value::Stream(stream(0..3)));
    for at in 0..file.len() {
        assert!(matches!(read(&file[..at]), Err(RdbError::Truncated)), "{at}");
        let mut changed = file.clone();
        changed[at] ^= 2;
        assert!(read(&changed).is_err(), "{at}");
    }
}

#[test]
fn a_large_payload_that_does_not_expand_is_restored() {
    let value = Value::String(vec![0; crate::MAX_RESTORED_BYTES as usize + 1].into());
    assert!(restore(&dump(&value)).is_ok_and(|restored| restored == value));
}

#[test]
fn expiring_fields_are_written_as_valkey_writes_them() {
    let hash = Value::Hash(vec![field("a", "x", Some(5)), field("b", "y", None)]);
    let fields = b"\x02\x01a\x01x\x05\0\0\0\0\0\0\0\x01b\x01y\xff\xff\xff\xff\xff\xff\xff\xff";
    assert_eq!(dump_for(&hash, Dialect::Valkey), summed(&[b"\x16", fields, b"\x50\0"]));

    let (mut part, layout) = (FilePart::new(Dialect::Valkey), Layout::Hash(Some(5)));
    part.begin_key(b"k", None, layout, 2);
    part.field(&field("a", "", Some(5)), Some(5));
    let trailer = part.set_last_length(layout, 1);
    part.raw(b"x");
    part.raw(&trailer);
    part.field(&field("b", "y", None), Some(5));
    let mut frame = FileFrame::new(Dialect::Valkey);
    frame.add(part.bytes());
    let (header, end) = frame.finish(true);
    let file = [&header[..], part.bytes(), &end[..]].concat();
    assert_eq!(file, summed(&[b"VALKEY080\x16\x01k", fields, b"\xff"]));
}
