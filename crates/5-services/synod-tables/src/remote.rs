//! [`Tables`] on a cluster: any node takes an [`Ask`], and its [`Router`](crate::Router) does the rest.

use bytes::Bytes;
use synod_base::Wire;
use synod_client::{ClientError, Remote};
use synod_request::Happened;
use synod_request::rows::MAX_TXN_BYTES;

use crate::ask::{Ask, Reply};
use crate::client::Tables;
use crate::error::{TableError, demand};

/// The unary method of gRPC that takes the bytes of an [`Ask`], and gives those of its result.
pub const ASK_PATH: &str = "/synod.v1.Tables/Ask";

/// The longest message that it takes.
pub const MAX_ASK_BYTES: usize = MAX_TXN_BYTES + 1024 * 1024;

impl Tables for Remote {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        let (message, only_reads) = (ask.to_bytes(), ask.only_reads());
        demand(message.len() <= MAX_ASK_BYTES, || {
            format!("the request is too large: a transaction is limited to {MAX_TXN_BYTES} bytes")
        })?;
        match self.call_unary(ASK_PATH, message, only_reads, read).await {
            Ok(result) => result,
            Err(error) if only_reads => Err(explain(error).harmless()),
            Err(error) => Err(explain(error)),
        }
    }
}

/// A node that cannot reach a partition may be the one that is cut off: that counts against the endpoint.
fn read(answer: Bytes) -> Result<Result<Reply, TableError>, ClientError> {
    let failed =
        |message, happened| ClientError::Status { code: PASSING.into(), message, happened };
    match Wire::from_bytes(answer) {
        Ok(Err(TableError::Unavailable(why))) => Err(failed(why, Happened::No)),
        Ok(Err(TableError::Unknown(why))) => Err(failed(why, Happened::Unknown)),
        Ok(result) => Ok(result),
        Err(_) => Err(ClientError::UnexpectedAnswer { request: "a table request" }),
    }
}

fn explain(error: ClientError) -> TableError {
    match error {
        ClientError::Status { code, .. } if code == "Unimplemented" => TableError::Invalid(
            "this server does not support tables: it is etcd or an older version of Synod".into(),
        ),
        ClientError::Status { code, message, happened } if code == PASSING => match happened {
            Happened::No => TableError::Unavailable(message),
            Happened::Unknown => TableError::Unknown(message),
        },
        ClientError::Status { code, message, .. } if OF_THE_SENDER.contains(&code.as_str()) => {
            TableError::Forbidden(message.trim_start_matches("etcdserver: ").into())
        }
        other => other.into(),
    }
}

/// The last is etcd's for a missing name or a wrong password; a wrong request gets an answer, not a status.
const OF_THE_SENDER: [&str; 3] = ["PermissionDenied", "Unauthenticated", "InvalidArgument"];
/// gRPC's code for a failure after which another endpoint is worth a try.
const PASSING: &str = "Unavailable";
