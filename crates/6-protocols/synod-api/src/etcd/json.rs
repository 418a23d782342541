//! The JSON gateway of the etcd v3 API: maps paths to gRPC methods, and transcodes messages.
//!
//! As in etcd's gateway, keys and values are base64, 64-bit numbers are strings, fields have their protobuf
//! names, and default values are omitted. Transcoding is driven entirely by the schema.

use bytes::Bytes;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Value, json};
use tonic::Code;

/// Every call and its path.
#[rustfmt::skip]
const PATHS: &[(&str, &str, &str)] = &[
    ("etcdserverpb.KV", "Range", "/v3/kv/range"),
    ("etcdserverpb.KV", "Put", "/v3/kv/put"),
    ("etcdserverpb.KV", "DeleteRange", "/v3/kv/deleterange"),
    ("etcdserverpb.KV", "Txn", "/v3/kv/txn"),
    ("etcdserverpb.KV", "Compact", "/v3/kv/compaction"),
    ("etcdserverpb.Watch", "Watch", "/v3/watch"),
    ("etcdserverpb.Lease", "LeaseGrant", "/v3/lease/grant"),
    ("etcdserverpb.Lease", "LeaseRevoke", "/v3/lease/revoke"),
    ("etcdserverpb.Lease", "LeaseRevoke", "/v3/kv/lease/revoke"),
    ("etcdserverpb.Lease", "LeaseKeepAlive", "/v3/lease/keepalive"),
    ("etcdserverpb.Lease", "LeaseTimeToLive", "/v3/lease/timetolive"),
    ("etcdserverpb.Lease", "LeaseTimeToLive", "/v3/kv/lease/timetolive"),
    ("etcdserverpb.Lease", "LeaseLeases", "/v3/lease/leases"),
    ("etcdserverpb.Lease", "LeaseLeases", "/v3/kv/lease/leases"),
    ("etcdserverpb.Cluster", "MemberAdd", "/v3/cluster/member/add"),
    ("etcdserverpb.Cluster", "MemberRemove", "/v3/cluster/member/remove"),
    ("etcdserverpb.Cluster", "MemberUpdate", "/v3/cluster/member/update"),
    ("etcdserverpb.Cluster", "MemberList", "/v3/cluster/member/list"),
    ("etcdserverpb.Cluster", "MemberPromote", "/v3/cluster/member/promote"),
    ("etcdserverpb.Maintenance", "Alarm", "/v3/maintenance/alarm"),
    ("etcdserverpb.Maintenance", "Status", "/v3/maintenance/status"),
    ("etcdserverpb.Maintenance", "Defragment", "/v3/maintenance/defragment"),
    ("etcdserverpb.Maintenance", "Hash", "/v3/maintenance/hash"),
    ("etcdserverpb.Maintenance", "HashKV", "/v3/maintenance/hashkv"),
    ("etcdserverpb.Maintenance", "Snapshot", "/v3/maintenance/snapshot"),
    ("etcdserverpb.Maintenance", "MoveLeader", "/v3/maintenance/transfer-leadership"),
    ("etcdserverpb.Maintenance", "Downgrade", "/v3/maintenance/downgrade"),
    ("etcdserverpb.Auth", "AuthEnable", "/v3/auth/enable"),
    ("etcdserverpb.Auth", "AuthDisable", "/v3/auth/disable"),
    ("etcdserverpb.Auth", "AuthStatus", "/v3/auth/status"),
    ("etcdserverpb.Auth", "Authenticate", "/v3/auth/authenticate"),
    ("etcdserverpb.Auth", "UserAdd", "/v3/auth/user/add"),
    ("etcdserverpb.Auth", "UserGet", "/v3/auth/user/get"),
    ("etcdserverpb.Auth", "UserList", "/v3/auth/user/list"),
    ("etcdserverpb.Auth", "UserDelete", "/v3/auth/user/delete"),
    ("etcdserverpb.Auth", "UserChangePassword", "/v3/auth/user/changepw"),
    ("etcdserverpb.Auth", "UserGrantRole", "/v3/auth/user/grant"),
    ("etcdserverpb.Auth", "UserRevokeRole", "/v3/auth/user/revoke"),
    ("etcdserverpb.Auth", "RoleAdd", "/v3/auth/role/add"),
    ("etcdserverpb.Auth", "RoleGet", "/v3/auth/role/get"),
    ("etcdserverpb.Auth", "RoleList", "/v3/auth/role/list"),
    ("etcdserverpb.Auth", "RoleDelete", "/v3/auth/role/delete"),
    ("etcdserverpb.Auth", "RoleGrantPermission", "/v3/auth/role/grant"),
    ("etcdserverpb.Auth", "RoleRevokePermission", "/v3/auth/role/revoke"),
    ("v3lockpb.Lock", "Lock", "/v3/lock/lock"),
    ("v3lockpb.Lock", "Unlock", "/v3/lock/unlock"),
    ("v3electionpb.Election", "Campaign", "/v3/election/campaign"),
    ("v3electionpb.Election", "Proclaim", "/v3/election/proclaim"),
    ("v3electionpb.Election", "Leader", "/v3/election/leader"),
    ("v3electionpb.Election", "Observe", "/v3/election/observe"),
    ("v3electionpb.Election", "Resign", "/v3/election/resign"),
];

/// A call of the API.
#[derive(Clone, Debug)]
pub struct Call {
    /// The HTTP path in the JSON gateway.
    pub path: &'static str,
    /// The gRPC path, `/package.Service/Method`.
    pub method: String,
    pub is_client_streaming: bool,
    pub is_server_streaming: bool,
    input: MessageDescriptor,
    output: MessageDescriptor,
}

/// A message could not be converted between JSON and protobuf.
#[derive(Debug, thiserror::Error)]
pub enum TranscodeError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
}

/// Every call that the gateway serves.
#[must_use]
pub fn calls() -> Vec<Call> {
    let schema = DescriptorPool::decode(synod_proto::SCHEMA).expect("the build has made it");
    let call = |&(service, name, path): &(&str, &str, &'static str)| {
        let service = schema.get_service_by_name(service)?;
        let method = service.methods().find(|method| method.name() == name)?;
        Some(Call {
            path,
            method: format!("/{}/{name}", service.full_name()),
            is_client_streaming: method.is_client_streaming(),
            is_server_streaming: method.is_server_streaming(),
            input: method.input(),
            output: method.output(),
        })
    };
    PATHS.iter().filter_map(call).collect()
}

impl Call {
    /// Transcodes a JSON request body to protobuf messages. An empty body is one empty message. A call
    /// without client streaming uses only the first.
    pub fn read(&self, body: &[u8]) -> Result<Vec<Bytes>, TranscodeError> {
        let mut messages = Vec::new();
        for value in serde_json::Deserializer::from_slice(body).into_iter::<Value>() {
            let message = DynamicMessage::deserialize(self.input.clone(), value?)?;
            messages.push(message.encode_to_vec().into());
            if !self.is_client_streaming {
                break;
            }
        }
        if messages.is_empty() {
            messages.push(Bytes::new());
        }
        Ok(messages)
    }

    /// Transcodes a protobuf response to JSON.
    pub fn write(&self, message: Bytes) -> Result<Vec<u8>, TranscodeError> {
        let message = DynamicMessage::decode(self.output.clone(), message)?;
        let options = SerializeOptions::new().use_proto_field_name(true);
        let mut text = Vec::new();
        message.serialize_with_options(&mut serde_json::Serializer::new(&mut text), &options)?;
        Ok(text)
    }
}

/// The JSON body of an error response.
#[must_use]
pub fn error(code: Code, message: &str) -> Value {
    json!({ "error": message, "code": code as i32, "message": message })
}

/// The HTTP status that gRPC gateways use for a code.
#[must_use]
pub fn http_status(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::Cancelled => 408,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_proto::etcdserverpb as pb;

    fn call(path: &str) -> Call {
        calls().into_iter().find(|call| call.path == path).unwrap()
    }

    fn written(path: &str, message: &impl Message) -> Value {
        let text = call(path).write(message.encode_to_vec().into()).unwrap();
        serde_json::from_slice(&text).unwrap()
    }

    #[test]
    fn every_path_is_a_call_of_the_schema() {
        assert_eq!(calls().len(), PATHS.len());
        let schema = DescriptorPool::decode(synod_proto::SCHEMA).unwrap();
        for service in schema.services().filter(|service| !service.full_name().starts_with("grpc"))
        {
            for method in service.methods() {
                let name = format!("/{}/{}", service.full_name(), method.name());
                assert!(calls().iter().any(|call| call.method == name), "{name} has no path");
            }
        }
    }

    #[test]
    fn messages_are_read_by_either_name_of_a_field() {
        let range = call("/v3/kv/range");
        for body in [
            r#"{"key": "Zm9v", "range_end": "Zm9w", "limit": "3"}"#,
            r#"{"key": "Zm9v", "rangeEnd": "Zm9w", "limit": 3, "sort_order": "NONE"}"#,
        ] {
            let read = range.read(body.as_bytes()).unwrap();
            let message = pb::RangeRequest::decode(read[0].clone()).unwrap();
            assert_eq!((&message.key[..], &message.range_end[..]), (&b"foo"[..], &b"fop"[..]));
            assert_eq!((message.limit, read.len()), (3, 1));
        }
        assert_eq!(range.read(b"").unwrap(), [Bytes::new()]);
        for wrong in ["{", "[]", r#"{"kee": "Zm9v"}"#, r#"{"key": 1}"#, r#"{"limit": "x"}"#] {
            assert!(range.read(wrong.as_bytes()).is_err(), "{wrong}");
        }
        let watch = call("/v3/watch");
        let two = br#"{"create_request": {"key": "Zm9v"}} {"progress_request": {}}"#;
        assert_eq!(watch.read(two).unwrap().len(), 2);
    }

    #[test]
    fn answers_have_the_names_of_the_schema_and_leave_out_what_holds_nothing() {
        let header = pb::ResponseHeader { revision: i64::MAX, ..pb::ResponseHeader::default() };
        let lease =
            pb::LeaseGrantResponse { header: Some(header), id: 7, ttl: 60, error: "".into() };
        let header = json!({ "revision": "9223372036854775807" });
        assert_eq!(
            written("/v3/lease/grant", &lease),
            json!({ "header": header, "ID": "7", "TTL": "60" })
        );
        let member = pb::Member { peer_urls: vec!["http://a:1".into()], ..pb::Member::default() };
        let members = pb::MemberListResponse { header: None, members: vec![member] };
        let written = written("/v3/cluster/member/list", &members);
        assert_eq!(written, json!({ "members": [{ "peerURLs": ["http://a:1"] }] }));
    }
}
