//! Fuzzes requests, responses and record batches. The first byte of an input says which it is.

use bytes::Bytes;
use synod_fuzz::{Target, allow_heap_bytes};

use crate::batch::{Batch, BatchEncoder, BatchError, HEADER_BYTES};
use crate::messages::*;
use crate::*;

const REQUEST: u8 = 0;
/// The header of a request, and then the response.
const RESPONSE: u8 = 1;
const BATCH: u8 = 2;
/// One message of a message set, from its format on.
const MESSAGE: u8 = 3;

#[test]
fn fuzz() {
    let mut keys = Vec::from_iter(CODECS.iter().map(|codec| codec.api.key));
    keys.dedup();
    assert!(keys.into_iter().eq(APIS.iter().map(|api| api.key)));
    let mut seeds = Vec::new();
    for codec in CODECS {
        seeds.extend((0..=codec.api.max_served_version()).flat_map(codec.seeds));
    }
    seeds.extend(batch_seeds().into_iter().cycle().take(200));
    seeds.extend(message_seeds().into_iter().cycle().take(50));
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds,
        dictionary: vec![b"\0\0\0\x01", b"\0\x01t", b"\x01\x05\x01x", b"\x02", b"\xff\xff\x10"],
        // A longer string of invalid UTF-8 would be truncated when it is written again.
        max_input_bytes: 8192,
        quick_count: 20_000,
    };
    target.run(&|input| match input {
        [BATCH, batch @ ..] => format!("{:?} {:?}", batch.get(22), check_batch(batch)),
        [MESSAGE, message @ ..] => format!("{:?} {:?}", message.get(1), check_set(message)),
        [kind, message @ ..] => check_message(*kind, message),
        [] => String::new(),
    });
}

fn check_message(kind: u8, message: &[u8]) -> String {
    let Ok((header, body)) = RequestHeader::decode(Bytes::copy_from_slice(message)) else {
        return "no header".into();
    };
    let is_for_header = |codec: &&Codec| {
        let is_second_row = codec.api == AddPartitionsToTxnV4Request::API;
        codec.api.key == header.api_key && (!is_second_row || header.version >= 4)
    };
    let Some(codec) = CODECS.iter().rfind(is_for_header) else {
        return "unknown API".into();
    };
    if header.api_key == ProduceRequest::KEY {
        let start = header.decode_produce_start(body.clone());
        let whole = header.decode_body::<ProduceRequest>(body.clone());
        assert!(whole.is_err() || start == whole);
    }
    let size = (codec.round_trip)(kind, &header, body).map(usize::ilog2);
    format!("{} {} {} {size:?}", kind == REQUEST, header.api_key, header.version.clamp(-1, 19))
}

struct Codec {
    api: Api,
    seeds: fn(i16) -> [Vec<u8>; 2],
    round_trip: fn(u8, &RequestHeader, Bytes) -> Result<usize, MalformedMessage>,
}

const fn codec<R: Request<Response: PartialEq> + PartialEq>() -> Codec {
    Codec { api: R::API, seeds: seeds::<R>, round_trip: round_trip::<R> }
}

fn seeds<R: Request>(version: i16) -> [Vec<u8>; 2] {
    // In the flexible encoding, these bytes give every string and every array one element.
    let filled = || Reader::new(vec![2; 2048].into(), version, true);
    let request = encode_request(&R::read(&mut filled()).unwrap(), version, 1);
    let (header, body) = RequestHeader::decode(request.clone()).unwrap();
    let response = header.encode_response::<R>(&Field::read(&mut filled()).unwrap()).concat();
    let header = &request[..request.len() - body.len()];
    [[&[REQUEST][..], &request[..]].concat(), [&[RESPONSE][..], header, &response[..]].concat()]
}

/// Returns the size of the message when it is encoded again.
fn round_trip<R: Request<Response: PartialEq> + PartialEq>(
    kind: u8,
    header: &RequestHeader,
    body: Bytes,
) -> Result<usize, MalformedMessage> {
    if kind == REQUEST {
        let request: R = header.decode_body(body)?;
        let encoded = encode_request(&request, header.version, 1);
        let (header, body) = RequestHeader::decode(encoded.clone()).unwrap();
        assert!(header.decode_body::<R>(body) == Ok(request));
        return Ok(encoded.len());
    }
    let response = decode_response::<R>(body, header.version)?;
    let encoded = Bytes::from(header.encode_response::<R>(&response).concat());
    assert!(decode_response::<R>(encoded.clone(), header.version) == Ok(response));
    Ok(encoded.len())
}

fn batch_seeds() -> Vec<Vec<u8>> {
    let mut records = super::sample();
    records[1].value = Some("ab".repeat(20).into());
    let encode = |compression| BatchEncoder { compression, ..Default::default() }.encode(&records);
    let snappy = encode(Compression::Snappy);
    let (header, block) = snappy.split_at(HEADER_BYTES);
    let length = (block.len() as u32).to_be_bytes();
    let java = [header, b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01", &length, block].concat();
    // This block states 32 MiB, which must not be allocated.
    let overstated = [header, b"\xff\xff\xff\x0f\0a"].concat();
    let batches =
        Compression::ALL.map(encode).into_iter().chain([java, overstated].map(Bytes::from));
    batches.map(|batch| [&[BATCH][..], &batch[..]].concat()).collect()
}

/// Returns the number of records. It corrects the length and ignores the checksum, as a sender could.
fn check_batch(input: &[u8]) -> Result<usize, BatchError> {
    assert!(Batch::all(input).flatten().map(|one| one.bytes.len()).sum::<usize>() <= input.len());
    let mut bytes = input.to_vec();
    let length = bytes.get_mut(8..12).ok_or(BatchError::Corrupt)?;
    length.copy_from_slice(&(input.len() as u32 - 12).to_be_bytes());
    let batch = Batch::parse(&bytes)?;
    assert_eq!(Batch::parse(&batch.with_timestamp(1, true)).unwrap().verify(), Ok(()));
    let compression = batch.header.compression()?;
    allow_decompression(compression, input.len());
    let mut records = super::decode(&bytes)?;
    if !records.is_empty() {
        let encoded = BatchEncoder { compression, ..Default::default() }.encode(&records);
        records.iter_mut().zip(0..).for_each(|(record, offset)| record.offset = offset);
        assert_eq!(super::decode(&encoded).unwrap(), records);
    }
    Ok(records.len())
}

fn allow_decompression(compression: Compression, input_bytes: usize) {
    allow_heap_bytes(match compression {
        Compression::None | Compression::Snappy => 0,
        // The decoder reserves up to three blocks of 8 MiB.
        Compression::Lz4 => 25 << 20,
        Compression::Gzip => 2048 * input_bytes,
        Compression::Zstd => 2 * MAX_UNCOMPRESSED_BYTES,
    });
}

fn message_seeds() -> [Vec<u8>; 5] {
    let inner = as_set(b"\0\0\0\0\0\x01k\0\0\0\x01v").repeat(2);
    Compression::ALL.map(|codec| {
        let mut value = Vec::new();
        codec.compress(0, &inner, &mut value).unwrap();
        let (no_time_or_key, length) = ([0xff; 12], (value.len() as u32).to_be_bytes());
        [&[MESSAGE, 1, codec as u8][..], &no_time_or_key, &length, &value].concat()
    })
}

/// Adds the offset, the length and the checksum.
fn as_set(message: &[u8]) -> Vec<u8> {
    let (mut crc, length) = (flate2::Crc::new(), message.len() as u32 + 4);
    crc.update(message);
    [&[0; 8][..], &length.to_be_bytes(), &crc.sum().to_be_bytes(), message].concat()
}

/// Returns the number of records.
fn check_set(message: &[u8]) -> Result<usize, BatchError> {
    let codec =
        message.get(1).and_then(|attributes| Compression::ALL.get(*attributes as usize & 7));
    allow_decompression(codec.copied().unwrap_or_default(), message.len());
    let batch = message_set::to_batch(&as_set(message), &mut 0)?;
    Ok(super::decode(&batch).unwrap().len())
}

const CODECS: &[Codec] = &[
    codec::<ProduceRequest>(),
    codec::<FetchRequest>(),
    codec::<ListOffsetsRequest>(),
    codec::<MetadataRequest>(),
    codec::<OffsetCommitRequest>(),
    codec::<OffsetFetchRequest>(),
    codec::<FindCoordinatorRequest>(),
    codec::<JoinGroupRequest>(),
    codec::<HeartbeatRequest>(),
    codec::<LeaveGroupRequest>(),
    codec::<SyncGroupRequest>(),
    codec::<DescribeGroupsRequest>(),
    codec::<ListGroupsRequest>(),
    codec::<SaslHandshakeRequest>(),
    codec::<ApiVersionsRequest>(),
    codec::<CreateTopicsRequest>(),
    codec::<DeleteTopicsRequest>(),
    codec::<DeleteRecordsRequest>(),
    codec::<InitProducerIdRequest>(),
    codec::<AddPartitionsToTxnRequest>(),
    codec::<AddPartitionsToTxnV4Request>(),
    codec::<AddOffsetsToTxnRequest>(),
    codec::<Latest<EndTxnRequest>>(),
    codec::<WriteTxnMarkersRequest>(),
    codec::<TxnOffsetCommitRequest>(),
    codec::<DescribeAclsRequest>(),
    codec::<CreateAclsRequest>(),
    codec::<DeleteAclsRequest>(),
    codec::<DescribeConfigsRequest>(),
    codec::<AlterConfigsRequest>(),
    codec::<AlterReplicaLogDirsRequest>(),
    codec::<DescribeLogDirsRequest>(),
    codec::<SaslAuthenticateRequest>(),
    codec::<CreatePartitionsRequest>(),
    codec::<DeleteGroupsRequest>(),
    codec::<ElectLeadersRequest>(),
    codec::<IncrementalAlterConfigsRequest>(),
    codec::<AlterPartitionReassignmentsRequest>(),
    codec::<ListPartitionReassignmentsRequest>(),
    codec::<OffsetDeleteRequest>(),
    codec::<DescribeClientQuotasRequest>(),
    codec::<AlterClientQuotasRequest>(),
    codec::<DescribeUserScramCredentialsRequest>(),
    codec::<AlterUserScramCredentialsRequest>(),
    codec::<DescribeClusterV2Request>(),
    codec::<DescribeProducersRequest>(),
    codec::<DescribeTransactionsRequest>(),
    codec::<ListTransactionsV2Request>(),
    codec::<ConsumerGroupHeartbeatRequest>(),
    codec::<ConsumerGroupDescribeRequest>(),
    codec::<ListConfigResourcesRequest>(),
    codec::<DescribeTopicPartitionsRequest>(),
];
