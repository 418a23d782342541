//! Conversions for `KV.Txn`: comparisons and two lists of operations, which may nest.
//!
//! The decoder limits the depth before this recursion runs, and `validate_txn` then applies our own limit.
//! Unknown enum values and empty operations are checked first, then the state machine's static rules.

use synod_base::{LeaseId, Revision};
use synod_proto::etcdserverpb as pb;
use synod_request::kv::{
    Command, CommandResult, Compare, CompareResult, CompareTarget, KeyRange, Refusal, TxnOp,
    TxnOpResult, TxnRequest, TxnResult, validate_txn,
};
use synod_request::{Header, Reply, Request, Response};

use super::error::{Rejection, unexpected};
use super::header::{header, inner_header};
use super::kv;

/// Converts a `KV.Txn` request. A read-only transaction is linearizable unless all its operations are
/// serializable ranges, as in etcd. One without operations stays linearizable.
pub fn txn_request(request: pb::TxnRequest) -> Result<Request, Rejection> {
    kv::check_size(&request)?;
    let linearizable = !is_serializable(&request);
    let request = txn(request)?;
    validate_txn(&request)?;
    if request.is_read_only() {
        return Ok(Request::ReadTxn { request, linearizable });
    }
    Ok(Request::Write(Command::Txn(request)))
}

/// Builds the response of `KV.Txn` from the node's reply.
pub fn txn_response(reply: Reply) -> Result<pb::TxnResponse, Rejection> {
    match reply {
        Ok((from, Response::Write(CommandResult::Txn(result)) | Response::Txn(result))) => {
            Ok(txn_result(&from, header(&from), result))
        }
        other => unexpected(other),
    }
}

fn is_serializable(request: &pb::TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure).peekable();
    ops.peek().is_some()
        && ops.all(|op| match &op.request {
            Some(pb::request_op::Request::RequestRange(range)) => range.serializable,
            _ => false,
        })
}

fn txn(request: pb::TxnRequest) -> Result<TxnRequest, Rejection> {
    Ok(TxnRequest {
        compare: request.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        success: request.success.into_iter().map(op).collect::<Result<_, _>>()?,
        failure: request.failure.into_iter().map(op).collect::<Result<_, _>>()?,
    })
}

fn op(op: pb::RequestOp) -> Result<TxnOp, Rejection> {
    use pb::request_op::Request as Op;
    Ok(match op.request {
        Some(Op::RequestRange(request)) => TxnOp::Range(kv::range(request)?),
        Some(Op::RequestPut(request)) => TxnOp::Put(kv::put(request)),
        Some(Op::RequestDeleteRange(request)) => TxnOp::DeleteRange(kv::delete_range(request)),
        Some(Op::RequestTxn(request)) => TxnOp::Txn(txn(request)?),
        // etcd's error for an empty operation.
        None => return Err(Refusal::KeyNotFound.into()),
    })
}

/// A target without its value, or with another target's, is compared with zero or nothing, as in
/// etcd.
fn compare(compare: pb::Compare) -> Result<Compare, Rejection> {
    use pb::compare::{CompareResult as Result_, CompareTarget as Target, TargetUnion as Value};
    let result = match Result_::try_from(compare.result) {
        Ok(Result_::Equal) => CompareResult::Equal,
        Ok(Result_::Greater) => CompareResult::Greater,
        Ok(Result_::Less) => CompareResult::Less,
        Ok(Result_::NotEqual) => CompareResult::NotEqual,
        Err(_) => return Err(Rejection::InvalidCompare),
    };
    let target = match (Target::try_from(compare.target), compare.target_union) {
        (Ok(Target::Version), Some(Value::Version(version))) => CompareTarget::Version(version),
        (Ok(Target::Version), _) => CompareTarget::Version(0),
        (Ok(Target::Create), Some(Value::CreateRevision(r))) => CompareTarget::Create(Revision(r)),
        (Ok(Target::Create), _) => CompareTarget::Create(Revision(0)),
        (Ok(Target::Mod), Some(Value::ModRevision(r))) => CompareTarget::Mod(Revision(r)),
        (Ok(Target::Mod), _) => CompareTarget::Mod(Revision(0)),
        (Ok(Target::Value), Some(Value::Value(value))) => CompareTarget::Value(value),
        (Ok(Target::Value), _) => CompareTarget::Value(bytes::Bytes::new()),
        (Ok(Target::Lease), Some(Value::Lease(lease))) => CompareTarget::Lease(LeaseId(lease)),
        (Ok(Target::Lease), _) => CompareTarget::Lease(LeaseId::NONE),
        (Err(_), _) => return Err(Rejection::InvalidCompare),
    };
    let range = KeyRange { key: compare.key, range_end: compare.range_end };
    Ok(Compare { range, result, target })
}

fn txn_result(
    from: &Header,
    header: Option<pb::ResponseHeader>,
    result: TxnResult,
) -> pb::TxnResponse {
    let responses = result.responses.into_iter().map(|result| op_result(from, result)).collect();
    pb::TxnResponse { header, succeeded: result.succeeded, responses }
}

fn op_result(from: &Header, result: TxnOpResult) -> pb::ResponseOp {
    use pb::response_op::Response as Op;
    let header = inner_header(from);
    let response = match result {
        TxnOpResult::Range(result) => Op::ResponseRange(kv::range_result(header, result)),
        TxnOpResult::Put { prev_kv } => Op::ResponsePut(kv::put_result(header, prev_kv)),
        TxnOpResult::DeleteRange { deleted, prev_kvs } => {
            Op::ResponseDeleteRange(kv::delete_range_result(header, deleted, prev_kvs))
        }
        TxnOpResult::Txn(result) => Op::ResponseTxn(txn_result(from, header, result)),
    };
    pb::ResponseOp { response: Some(response) }
}

#[cfg(test)]
mod tests;
