//! Methods whose messages are not etcd's: bytes go out and bytes come back, by the same way as all others.

use bytes::{Buf, BufMut, Bytes};
use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

use super::{MAX_ANSWER_BYTES, Remote, Repeat};
use crate::error::ClientError;

impl Remote {
    /// Calls the unary method at this path. An error that `read` finds in an answer counts as if the endpoint
    /// had failed so. Unless it `only_reads`, a message is sent again only if it has certainly done nothing.
    pub async fn call_unary<T: Send>(
        &self,
        path: &'static str,
        message: Bytes,
        only_reads: bool,
        read: impl Fn(Bytes) -> Result<T, ClientError> + Send + Sync,
    ) -> Result<T, ClientError> {
        let repeat = if only_reads { Repeat::Harmless } else { Repeat::OnlyIfNotApplied };
        let call = |channel| {
            let request = Request::new(message.clone());
            async move {
                let mut grpc = Grpc::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
                grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
                let answer = grpc.unary(request, PathAndQuery::from_static(path), Verbatim).await;
                answer.map(Response::into_inner)
            }
        };
        self.send_and_read(repeat, call, read).await
    }
}

/// Leaves messages as they are.
struct Verbatim;

impl Codec for Verbatim {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Verbatim;
    type Decoder = Verbatim;

    fn encoder(&mut self) -> Verbatim {
        Verbatim
    }

    fn decoder(&mut self) -> Verbatim {
        Verbatim
    }
}

impl Encoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(FIRST_BUFFER_BYTES, FIRST_BUFFER_BYTES)
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        Encoder::buffer_settings(self)
    }
}

/// Most messages are small, and what is read of one keeps its whole buffer alive.
const FIRST_BUFFER_BYTES: usize = 512;
