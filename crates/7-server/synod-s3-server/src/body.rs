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

use crate::call::{CHUNK_BYTES, Call, out_of_memory};
use crate::file_sink::FileSink;
use crate::hashing::Hashing;
use crate::responses::set_header;

pub(crate) struct RequestBody {
    stream: BodyDataStream,
    is_http2: bool,
    /// hyper sends `100 Continue` when the body is first read, and never for an empty one.
    awaits_continue: bool,
    has_ended: bool,
    read_bytes: u64,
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

    pub fn is_http2(&self) -> bool {
        self.is_http2
    }

    pub fn is_large(&self) -> bool {
        self.read_bytes > CHUNK_BYTES
    }

    /// The reservation covers the last chunk, which `writer` has yet to send.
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
        let (mut decoder, verifier) = Self::open(call, required)?;
        let mut sink = FileSink::new(call, self, writer, verifier)?;
        while let Some(mut input) = sink.next(self).await? {
            while let Some(piece) = decoder.next(&mut input)? {
                sink.push(piece).await?;
            }
        }
        self.check_end(&decoder)?;
        sink.finish().await
    }

    /// The reservation also covers the tree that the text is parsed into.
    pub async fn xml(&mut self, call: &mut Call) -> Result<(Vec<u8>, Reservation)> {
        let (mut decoder, verifier) = Self::open(call, None)?;
        if decoder.declared_bytes().is_some_and(|size| size > xml::MAX_BYTES as u64) {
            return Err(too_much_xml());
        }
        let mut hashing = Hashing::new(verifier, &call.memory);
        let (mut text, mut reserved) = (Vec::new(), call.memory.charge(0));
        while let Some(mut input) = self.next_counted(&mut reserved).await? {
            while let Some(piece) = decoder.next(&mut input)? {
                if let Piece::Data(data) = &piece {
                    if text.len() + data.len() > xml::MAX_BYTES {
                        return Err(too_much_xml());
                    }
                    text.extend_from_slice(data);
                }
                hashing.push(piece).await?;
            }
            resize(&mut reserved, text.len())?;
        }
        self.check_end(&decoder)?;
        hashing.finish().await?;
        resize(&mut reserved, text.len() * XML_MEMORY_FACTOR)?;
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

    fn open(call: &mut Call, required: Option<Algorithm>) -> Result<(Decoder, Verifier)> {
        let decoder = Decoder::new(&call.request)?;
        Ok((decoder, Verifier::new(&call.request, call.signer.take(), required)?))
    }

    fn check_end(&self, decoder: &Decoder) -> Result<()> {
        decoder.finish()?;
        // hyper reports some resets of an HTTP/2 stream as the end of its body.
        if self.is_http2 && decoder.declared_bytes().is_none() && !self.stream.is_end_stream() {
            return Err(Code::IncompleteBody.because(INCOMPLETE));
        }
        Ok(())
    }

    /// For a caller that keeps `reserved` for as long as the client takes.
    pub async fn next_counted(&mut self, reserved: &mut Reservation) -> Result<Option<Bytes>> {
        reserved.set_waits_for_client(true);
        let next = self.next().await;
        reserved.set_waits_for_client(false);
        next
    }

    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let next = timeout(STALL_TIMEOUT, self.stream.try_next()).await;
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

/// Counts what is kept of a body. As on the client port, a large one is refused while the share is overdrawn.
pub(crate) fn resize(reserved: &mut Reservation, bytes: usize) -> Result<()> {
    reserved.budget().admit(|| bytes).map_err(|_| out_of_memory())?;
    reserved.resize(bytes);
    Ok(())
}

fn too_much_xml() -> S3Error {
    Code::MaxMessageLengthExceeded
        .because(format!("the XML exceeds the limit of {} bytes", xml::MAX_BYTES))
}

pub(crate) const INCOMPLETE: &str = "the body is incomplete, and nothing was stored";
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const LINGER: Duration = Duration::from_secs(30);
const XML_MEMORY_FACTOR: usize = 6;
