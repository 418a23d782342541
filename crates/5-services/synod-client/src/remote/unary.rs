//! Calls with opaque messages, which share the failover and authentication of etcd's methods.

use bytes::{Buf, BufMut, Bytes};
use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status, Streaming};

use super::login::Channel;
use super::{MAX_RESPONSE_BYTES, Remote, RetryPolicy};
use crate::error::ClientError;

#[doc(hidden)]
impl Remote {
    /// Calls the unary method at `path`. An error from `read` is treated as an error of the endpoint.
    /// Unless `only_reads` is set, the request is retried only if it certainly was not applied.
    pub async fn call_unary<T: Send>(
        &self,
        path: &'static str,
        message: Bytes,
        only_reads: bool,
        read: impl Fn(Bytes) -> Result<T, ClientError> + Send + Sync,
    ) -> Result<T, ClientError> {
        let policy =
            if only_reads { RetryPolicy::Idempotent } else { RetryPolicy::OnlyIfNotApplied };
        let call = |channel| {
            let request = Request::new(message.clone());
            async move {
                let path = PathAndQuery::from_static(path);
                let response = ready(channel).await?.unary(request, path, BytesCodec).await;
                response.map(Response::into_inner)
            }
        };
        self.send_and_read(policy, call, read).await
    }

    /// Calls the server-streaming method at `path`, which must change nothing. It fails over only until the
    /// stream has started.
    pub async fn call_streaming(
        &self,
        path: &'static str,
        message: Bytes,
    ) -> Result<MessageStream, ClientError> {
        let call = |channel| {
            let request = Request::new(message.clone());
            async move {
                let path = PathAndQuery::from_static(path);
                ready(channel).await?.server_streaming(request, path, BytesCodec).await
            }
        };
        let messages = self.send(RetryPolicy::Idempotent, call).await?.into_inner();
        Ok(MessageStream { endpoint: self.endpoint(self.preferred()).url.clone(), messages })
    }
}

/// The responses to [`Remote::call_streaming`].
#[derive(Debug)]
pub struct MessageStream {
    endpoint: String,
    messages: Streaming<Bytes>,
}

impl MessageStream {
    /// The next message, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        self.messages.message().await.map_err(|status| ClientError::ConnectionLost {
            endpoint: self.endpoint.clone(),
            reason: status.message().to_owned(),
        })
    }
}

async fn ready(channel: Channel) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
    Ok(grpc)
}

/// Passes messages through unchanged.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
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

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        Encoder::buffer_settings(self)
    }
}

/// Most messages are small, and a slice of one keeps its whole buffer alive.
const FIRST_BUFFER_BYTES: usize = 512;
