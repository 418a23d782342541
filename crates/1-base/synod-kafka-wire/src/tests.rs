mod fuzz;

use bytes::Bytes;
use fastrand::Rng;

use crate::batch::{Batch, BatchEncoder, BatchError};
use crate::messages::*;
use crate::*;

fn sample() -> Vec<Record> {
    let headers = vec![("h".into(), None), ("h".into(), Some(Bytes::new()))];
    let record = |offset, timestamp| Record { offset, timestamp, ..Record::default() };
    vec![
        Record { key: Some("k".into()), headers, ..record(0, 1_700_000_000_000) },
        Record { value: Some(vec![7; 200_000].into()), ..record(1, 5) },
        Record { key: Some(Bytes::new()), ..record(2, -1) },
    ]
}

fn decode(bytes: &[u8]) -> Result<Vec<Record>, BatchError> {
    let batch = Batch::parse(bytes)?;
    batch.header.records(&batch.decompress()?).map(|record| Ok(record?.to_record())).collect()
}

#[test]
fn records_survive_every_codec_and_keep_their_offsets_when_others_are_removed() {
    for compression in Compression::ALL {
        let bytes = BatchEncoder { compression, ..Default::default() }.encode(&sample());
        assert_eq!(decode(&bytes), Ok(sample()));
        let rest = Batch::parse(&bytes).unwrap().retain(|one| one.offset == 1).unwrap().unwrap();
        assert_eq!(decode(&rest).unwrap(), sample()[1..2]);
        let rest = Batch::parse(&rest).unwrap();
        assert_eq!((rest.verify(), rest.header.end_offset()), (Ok(()), 3));
    }
}

#[test]
fn decompression_stops_at_the_limit() {
    let value = Some(vec![0; MAX_UNCOMPRESSED_BYTES].into());
    let records = [Record { value, ..Record::default() }];
    for &compression in &Compression::ALL[1..] {
        let bytes = BatchEncoder { compression, ..Default::default() }.encode(&records);
        assert_eq!(decode(&bytes), Err(BatchError::TooLarge));
    }
}

#[test]
fn a_changed_byte_fails_the_checksum_and_never_panics() {
    let mut rng = Rng::with_seed(synod_features::seed(1));
    for compression in Compression::ALL {
        let bytes = BatchEncoder { compression, ..Default::default() }.encode(&sample()[..1]);
        for _ in 0..500 {
            let mut changed = bytes.to_vec();
            changed[rng.usize(16..bytes.len())] ^= rng.u8(1..);
            drop(decode(&changed));
            assert!(Batch::parse(&changed).and_then(|batch| batch.verify()).is_err());
        }
    }
}

#[test]
fn a_request_decodes_in_every_version_and_no_prefix_of_it_does() {
    let topics = ByTopic::one("t", ProducePartition { index: 3, records: "abc".into() });
    let request = ProduceRequest { topics, ..ProduceRequest::default() };
    let decode = |bytes| RequestHeader::decode(bytes).and_then(|(h, rest)| h.decode_body(rest));
    for version in 0..=11 {
        let bytes = encode_request(&request, version, 1);
        assert_eq!(decode(bytes.clone()), Ok(request.clone()));
        assert!((0..bytes.len()).all(|cut| decode(bytes.slice(..cut)).is_err()));
    }
}

#[test]
fn a_message_set_keeps_keys_and_values_and_any_damage_is_refused() {
    let (mut records, batch) = (sample(), BatchEncoder::default().encode(&sample()));
    records[0].headers.clear();
    for has_timestamps in [true, false] {
        let converter = || message_set::Converter { has_timestamps, room_bytes: 1 << 20 };
        let (set, end) = converter().convert(&batch, 0, usize::MAX).unwrap();
        assert_eq!(
            (decode(&message_set::to_batch(&set, &mut 0).unwrap()), end),
            (Ok(records.clone()), 3)
        );
        records.iter_mut().for_each(|record| record.timestamp = -1);

        let (large, end) = converter().convert(&batch, 1, 100).unwrap();
        assert!(large.len() > 200_000 && end == 2);
        let (small, _) = converter().convert(&batch, 2, 100).unwrap();
        // The offset is not checked, because the partition assigns it.
        for at in 8..small.len() {
            let mut changed = small.to_vec();
            changed[at] ^= 1;
            assert!(message_set::to_batch(&changed, &mut 0).is_err());
            assert!(message_set::to_batch(&small[..at], &mut 0).is_err());
        }
    }
}

#[test]
fn an_element_count_is_not_trusted() {
    let mut input = Reader::new(Bytes::from_static(b"\x7f\xff\xff\xff"), 1, false);
    assert_eq!(
        MetadataRequest::read(&mut input),
        Err(MalformedMessage("it has too many elements"))
    );
}

#[test]
fn features_are_tagged_fields_that_older_clients_skip() {
    let finalized = vec![FinalizedFeature { name: "f".into(), max_level: 2, min_level: 1 }];
    let response = FeaturesResponse { finalized, epoch: 7, ..Default::default() };
    let mut out = Writer::new(3, true);
    response.write(&mut out);
    let bytes = out.into_bytes();
    let input = |length| Reader::new(bytes.slice(..length), 3, true);
    assert_eq!(bytes[21..], [2, 8, 2, 2, b'f', 0, 2, 0, 1, 0]);
    assert_eq!(Field::read(&mut input(bytes.len())), Ok(ApiVersionsResponse::default()));
    assert_eq!(Field::read(&mut input(bytes.len())), Ok(response));
    assert!((0..bytes.len()).all(|cut| FeaturesResponse::read(&mut input(cut)).is_err()));
}
