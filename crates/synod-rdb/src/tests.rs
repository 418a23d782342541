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
        assert!(restore(payload).unwrap_err().is_footer());
    }
    let spoiled = |spoil: fn(&mut Stream)| {
        let mut stream = stream(0..3);
        spoil(&mut stream);
        Value::Stream(stream)
    };
    for value in [
        Value::List(vec![]),
        Value::Set(vec!["a".into(), "b".into(), "a".into()]),
        Value::Hash(vec![field("a", "1", None), field("a", "2", None)]),
        Value::SortedSet(vec![("a".into(), f64::NAN)]),
        spoiled(|stream| stream.entries.swap(0, 1)),
        spoiled(|stream| stream.entries[1].fields.clear()),
        spoiled(|stream| stream.last_id.ms = 1),
        spoiled(|stream| stream.groups[0].consumers.clear()),
    ] {
        assert!(matches!(restore(&dump(&value)), Err(RdbError::Damaged(_))), "{value:?}");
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
    let mut dice = fastrand::Rng::with_seed(1);
    for payload in samples().into_iter().map(|(bytes, _)| bytes).chain([unhex(REDIS_8_STREAM)]) {
        for _ in 0..5_000 {
            let mut bytes = payload[..payload.len() - 8].to_vec();
            for _ in 0..dice.u8(1..4) {
                bytes[dice.usize(..payload.len() - 10)] = dice.u8(..) >> dice.u8(..4);
            }
            if let Ok(value) = restore(&summed(&[&bytes])) {
                assert_eq!(restore(&dump(&value)).unwrap(), value);
            }
        }
    }
}

fn file_of(value: &Value) -> Vec<u8> {
    let payload = dump(value);
    let (form, body) = payload[..payload.len() - 10].split_at(1);
    summed(&[b"REDIS0010\xfe\x03\xfd\x02\0\0\0", form, b"\x01k", body, b"\xff"])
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

#[test]
fn a_file_that_is_cut_or_changed_anywhere_is_refused() {
    let read = |bytes: &[u8]| Reader::new(bytes)?.collect::<Result<Vec<_>, _>>();
    let file = file_of(&Value::Stream(stream(0..3)));
    for at in 0..file.len() {
        assert!(matches!(read(&file[..at]), Err(RdbError::CutOff)), "{at}");
        let mut changed = file.clone();
        changed[at] ^= 2;
        assert!(read(&changed).is_err(), "{at}");
    }
}
