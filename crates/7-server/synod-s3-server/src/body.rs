//! Reads a request's body in bounded memory, and verifies it before anything is committed.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Version};
use bytes::Bytes;
use futures_util::TryStreamExt;
use synod_base::memory::Reservation;
use synod_files::objects::Writer;
use synod_s3::{Algorithm, Code, Decoder, Digests, Piece, Result, S3Error, Verifier, xml};
use tokio::time::timeout;

use crate::call::{CHUNK_BYTES, Call, TRANSFER_BYTES, out_of_memory};
use crate::hashing::Hashing;
use crate::responses::{set_header, transfer_failed};

pub(crate) struct RequestBody {
    stream: BodyDataStream,
    is_http2: bool,
    /// hyper sends `100 Continue` when the body is first read, and never for an empty one.
    awaits_continue: bool,
    has_ended: bool,
    read_bytes: u64,
}

enum Sink<'a> {
    File(&'a mut Writer),
    Xml(&'a mut Vec<u8>),
}

impl RequestBody {
    pub fn new(head: &Parts, body: Body) -> Self {
        RequestBody {
            is_http2: head.version == Version::HTTP_2,
            awaits_continue: head.headers.contains_key("expect"),
            has_ended: body.is_end_stream(),
            stream: body.into_data_stream(),
            read_bytes: 0,
        }
    }

    pub fn is_large(&self) -> bool {
        self.read_bytes > CHUNK_BYTES
    }

    /// The reservation covers the chunks that `writer` has yet to send.
    pub async fn store(
        &mut self,
        call: &mut Call,
        writer: &mut Writer,
        required: Option<Algorithm>,
    ) -> Result<(Digests, Reservation)> {
        let length =
            call.request.header("content-length").or(call.request.header("transfer-encoding"));
        if length.is_none() && !self.is_http2 {
            return Err(Code::MissingContentLength.because("an upload needs a Content-Length"));
        }
        self.read(call, Sink::File(writer), required).await
    }

    /// The reservation also covers the tree that the text is parsed into.
    pub async fn xml(&mut self, call: &mut Call) -> Result<(Vec<u8>, Reservation)> {
        let mut text = Vec::new();
        let (_, reserved) = self.read(call, Sink::Xml(&mut text), None).await?;
        Ok((text, reserved))
    }

    /// Disposes of what was not read.
    pub fn close(mut self, response: &mut HeaderMap) {
        if self.awaits_continue && !self.is_http2 {
            // Clients differ in what they do next on this connection: some send the body anyway.
            set_header(response, "connection", "close");
        }
        if !self.has_ended {
            // Closing a connection with unread data would reset it, and the client might miss the error.
            tokio::spawn(timeout(LINGER, async move {
                while let Ok(Some(_)) = self.stream.try_next().await {}
            }));
        }
    }

    async fn read(
        &mut self,
        call: &mut Call,
        mut sink: Sink<'_>,
        required: Option<Algorithm>,
    ) -> Result<(Digests, Reservation)> {
        let mut decoder = Decoder::new(&call.request)?;
        let mut hashing = Hashing::new(Verifier::new(&call.request, call.signer.take(), required)?);
        let declared_bytes = decoder.declared_bytes().or(self.has_ended.then_some(0));
        let mut reserved = self.reserve(call, sink.memory_bytes(declared_bytes)?).await?;
        while let Some(mut input) = self.next(&mut reserved).await? {
            while let Some(piece) = decoder.next(&mut input)? {
                if let Piece::Data(data) = &piece {
                    sink.write(data).await?;
                }
                hashing.push(piece).await?;
            }
        }
        decoder.finish()?;
        // hyper reports some resets of an HTTP/2 stream as the end of its body.
        if self.is_http2 && declared_bytes.is_none() && !self.stream.is_end_stream() {
            return Err(Code::IncompleteBody.because(INCOMPLETE));
        }
        Ok((hashing.finish().await?, reserved))
    }

    pub async fn reserve(&mut self, call: &Call, bytes: u64) -> Result<Reservation> {
        if !self.is_http2 {
            return call.reserve(bytes).await;
        }
        // A stream that waited unread would block the others of its connection.
        call.memory.admit(|| bytes as usize).map_err(|_| out_of_memory())?;
        Ok(call.memory.charge(bytes as usize))
    }

    pub async fn next(&mut self, reserved: &mut Reservation) -> Result<Option<Bytes>> {
        reserved.set_waits_for_client(true);
        let next = timeout(STALL_TIMEOUT, self.stream.try_next()).await;
        reserved.set_waits_for_client(false);
        let next = next.map_err(|_| Code::RequestTimeout.because(INCOMPLETE))?;
        let next = next.map_err(|_| Code::IncompleteBody.because(INCOMPLETE))?;
        self.has_ended = next.is_none();
        if let Some(bytes) = &next {
            self.awaits_continue = false;
            self.read_bytes += bytes.len() as u64;
        }
        Ok(next)
    }
}

impl Sink<'_> {
    fn memory_bytes(&self, declared_bytes: Option<u64>) -> Result<u64> {
        match (self, declared_bytes) {
            (Sink::File(_), size) => {
                Ok(size.unwrap_or(u64::MAX).saturating_mul(2).min(TRANSFER_BYTES))
            }
            (Sink::Xml(_), Some(size)) if size > xml::MAX_BYTES as u64 => Err(too_much_xml()),
            (Sink::Xml(_), size) => Ok(size.unwrap_or(xml::MAX_BYTES as u64) * XML_MEMORY_FACTOR),
        }
    }

    async fn write(&mut self, data: &[u8]) -> Result<()> {
        match self {
            Sink::File(writer) => writer.write(data).await.map_err(transfer_failed)?,
            Sink::Xml(text) if text.len() + data.len() > xml::MAX_BYTES => {
                return Err(too_much_xml());
            }
            Sink::Xml(text) => text.extend_from_slice(data),
        }
        Ok(())
    }
}

fn too_much_xml() -> S3Error {
    Code::MaxMessageLengthExceeded
        .because(format!("the XML exceeds the limit of {} bytes", xml::MAX_BYTES))
}

pub(crate) const INCOMPLETE: &str = "the body is incomplete, and nothing was stored";
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const LINGER: Duration = Duration::from_secs(30);
const XML_MEMORY_FACTOR: u64 = 6;
