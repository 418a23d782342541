//! [`FileSink`]: stores and hashes the data of an upload, with memory only for what has recently arrived.

use std::pin::pin;

use bytes::Bytes;
use synod_base::memory::Reservation;
use synod_files::objects::Writer;
use synod_files_server::{BufferError, BufferOptions, ChunkBuffer};
use synod_s3::{Digests, Piece, Result, S3Error, Verifier};
use tokio::time::timeout_at;

use crate::body::RequestBody;
use crate::call::{Call, MEMORY_TIMEOUT, out_of_memory};
use crate::hashing::Hashing;
use crate::responses::{failed, transfer_failed};

pub(crate) struct FileSink<'a> {
    writer: &'a mut Writer,
    buffer: ChunkBuffer,
    hashing: Hashing,
    size_bytes: u64,
}

impl<'a> FileSink<'a> {
    pub fn new(
        call: &Call,
        body: &RequestBody,
        writer: &'a mut Writer,
        verifier: Verifier,
    ) -> Result<Self> {
        let (directory, is_http2) = (call.data_directory.clone(), body.is_http2());
        let options = BufferOptions { directory, is_http2, memory_timeout: MEMORY_TIMEOUT };
        let length = call.request.header("content-length").and_then(|text| text.parse().ok());
        let buffer = ChunkBuffer::new(&call.memory, length, options).map_err(buffer_failed)?;
        Ok(FileSink {
            writer,
            buffer,
            hashing: Hashing::new(verifier, &call.memory),
            size_bytes: 0,
        })
    }

    /// The next bytes of the body. The sink gives up its memory while they are late.
    pub async fn next(&mut self, body: &mut RequestBody) -> Result<Option<Bytes>> {
        let mut next = pin!(body.next());
        loop {
            if let Ok(next) = timeout_at(self.buffer.deadline(), &mut next).await {
                return next;
            }
            self.hashing.flush().await?;
            self.buffer.on_deadline().await.map_err(buffer_failed)?;
        }
    }

    pub async fn push(&mut self, piece: Piece) -> Result<()> {
        if let Piece::Data(data) = &piece {
            self.size_bytes += data.len() as u64;
            self.writer.prepare_for(self.size_bytes).await.map_err(transfer_failed)?;
            let mut rest = &data[..];
            while let Some(chunk) = self.buffer.fill(&mut rest).await.map_err(buffer_failed)? {
                self.writer.write_chunk(chunk).await.map_err(transfer_failed)?;
            }
        }
        self.hashing.push(piece).await
    }

    /// The reservation covers the last chunk, which the writer has yet to send.
    pub async fn finish(mut self) -> Result<(Digests, Reservation)> {
        let digests = self.hashing.finish().await?;
        let (last, reserved) = self.buffer.take().await.map_err(buffer_failed)?;
        self.writer.write_chunk(last).await.map_err(transfer_failed)?;
        Ok((digests, reserved))
    }
}

fn buffer_failed(error: BufferError) -> S3Error {
    match error {
        BufferError::OutOfMemory => out_of_memory(),
        BufferError::Disk(error) => failed(error),
    }
}
