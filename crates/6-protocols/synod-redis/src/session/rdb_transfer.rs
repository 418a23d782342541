//! `REPLCONF` and `SYNC`, as far as `redis-cli --rdb` needs them. The connection closes after the file.

use bytes::Bytes;
use futures_util::StreamExt;
use synod_resp::Reply;
use synod_resp::commands::printable;

use super::access::NOAUTH;
use super::{SYNTAX, Session, is};
use crate::partition_client::CommandError;
use crate::{Access, RdbFile};

impl Session<'_> {
    pub(super) fn replconf(&mut self, args: &[Bytes]) -> Result<Reply, CommandError> {
        let (options, []) = args.as_chunks() else { return Err(SYNTAX.into()) };
        for [name, _] in options {
            if is(name, "listening-port") {
                // A replica would ignore the error, load the file, and never get another write.
                self.is_closing = true;
                return Err("ERR Synod cannot have Redis replicas; use `synod import redis`".into());
            } else if !is(name, "capa") && !is(name, "rdb-only") {
                return Err(format!("ERR Unrecognized REPLCONF option: {}", printable(name)).into());
            }
        }
        Ok(Reply::OK)
    }

    pub(super) async fn send_rdb_file(&mut self, out: &mut Vec<u8>) -> Result<(), CommandError> {
        let RdbFile { length, mut chunks } = match self.host.rdb_file().await {
            Ok(file) => file,
            Err(reply) => {
                reply.encode(self.protocol, out);
                return Ok(());
            }
        };
        // The user's team may have been deleted meanwhile, and its name given to another.
        if self.host.access() == Access::Unauthenticated {
            return Err(NOAUTH.into());
        }
        self.is_closing = true;
        self.connection.output.extend_from_slice(format!("${length}\r\n").as_bytes());
        while self.connection.flush().await.is_ok()
            && let Some(chunk) = chunks.next().await
        {
            self.connection.output.extend_from_slice(&chunk);
        }
        Ok(())
    }
}
