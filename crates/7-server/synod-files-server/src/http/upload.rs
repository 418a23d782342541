//! `PUT` of a file. A body that ends early or stalls aborts the upload.

use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_RANGE, ETAG};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::TryStreamExt;
use synod_base::memory::MemoryExhausted;
use synod_files::objects::{Attributes, Expect, Writer};
use synod_files::{Condition, FileError, FileInfo, Upload};
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;
use tokio::time::{timeout, timeout_at};

use super::chunk_buffer::{BufferError, BufferOptions, ChunkBuffer};
use super::conditions::{expectation, is_conditional_write, write_failed};
use super::listing::describe;
use super::routes::{
    FileRequest, MEMORY_TIMEOUT, STALL_TIMEOUT, etag, failed, invalid, out_of_memory,
};

pub(super) async fn put(request: &FileRequest, body: Body) -> Result<Response, ObjectError> {
    let (declared_bytes, mut body) = (body.size_hint().exact(), body.into_data_stream());
    let result = store(request, declared_bytes, &mut body).await;
    if result.is_err() {
        tokio::spawn(timeout(LINGER, discard(body)));
    }
    result
}

async fn store(
    request: &FileRequest,
    declared_bytes: Option<u64>,
    body: &mut BodyDataStream,
) -> Result<Response, ObjectError> {
    if request.header(CONTENT_RANGE).is_some() {
        return Err(invalid("a PUT must have the whole file, not a range"));
    }
    let mut buffer = new_buffer(request, declared_bytes)?;
    let mut upload = Target::open(request).await?;
    let mut size_bytes = 0;
    while let Some(bytes) = next(body, &mut buffer).await? {
        size_bytes += bytes.len() as u64;
        upload.prepare_for(size_bytes).await.map_err(write_failed)?;
        let mut rest = &bytes[..];
        while let Some(chunk) = buffer.fill(&mut rest).await.map_err(buffer_failed)? {
            upload.write(chunk).await.map_err(write_failed)?;
        }
    }
    // hyper reports some resets of an HTTP/2 stream as the end of its body.
    let has_ended = match declared_bytes {
        Some(declared_bytes) => declared_bytes == size_bytes,
        None => !request.is_http2 || body.is_end_stream(),
    };
    if !has_ended {
        return Err(invalid(INCOMPLETE));
    }
    let (last, _reserved) = buffer.take().await.map_err(buffer_failed)?;
    upload.write(last).await.map_err(write_failed)?;
    let file = upload.finish().await.map_err(write_failed)?;
    let described = json_response(Ok(describe(&file)));
    Ok((StatusCode::CREATED, [(ETAG, etag(&file))], described).into_response())
}

/// Only the commit of an object can require the version that it replaces.
enum Target {
    File(Box<Upload>, Condition),
    Replacement(Box<Writer>, Attributes, Expect),
}

impl Target {
    async fn open(request: &FileRequest) -> Result<Target, ObjectError> {
        let FileRequest { files, path, headers, .. } = request;
        let mut condition = Condition::Always;
        if is_conditional_write(headers) {
            let current = files.find(path).await.map_err(failed)?;
            let expect = expectation(headers, current.as_ref())?;
            if let Some(current) = current {
                // For S3's clients. Like that of a plain file, it is unique and cannot be taken for an MD5.
                let etag = format!("{:x}-{:x}", current.id.0, RandomState::new().hash_one(0));
                let attributes = Attributes { etag, ..Attributes::default() };
                return Ok(Target::Replacement(
                    Box::new(files.objects().writer(path)),
                    attributes,
                    expect,
                ));
            }
            condition = Condition::Vacant(path.clone());
        }
        Ok(Target::File(Box::new(files.create(path).await.map_err(failed)?), condition))
    }

    async fn prepare_for(&mut self, size_bytes: u64) -> Result<(), FileError> {
        match self {
            Target::File(..) => Ok(()),
            Target::Replacement(writer, ..) => writer.prepare_for(size_bytes).await,
        }
    }

    async fn write(&mut self, chunk: Bytes) -> Result<(), FileError> {
        match self {
            Target::File(upload, _) => upload.write_chunk(chunk).await,
            Target::Replacement(writer, ..) => writer.write_chunk(chunk).await,
        }
    }

    async fn finish(self) -> Result<FileInfo, FileError> {
        match self {
            Target::File(upload, condition) => upload.finish_if(condition).await,
            Target::Replacement(writer, attributes, expect) => {
                Ok(writer.finish(attributes, expect).await?.file)
            }
        }
    }
}

fn new_buffer(
    request: &FileRequest,
    declared_bytes: Option<u64>,
) -> Result<ChunkBuffer, ObjectError> {
    let (directory, is_http2) = (request.data_directory.clone(), request.is_http2);
    let options = BufferOptions { directory, is_http2, memory_timeout: MEMORY_TIMEOUT };
    ChunkBuffer::new(&request.memory, declared_bytes, options).map_err(buffer_failed)
}

async fn next(
    body: &mut BodyDataStream,
    buffer: &mut ChunkBuffer,
) -> Result<Option<Bytes>, ObjectError> {
    let mut next = pin!(timeout(STALL_TIMEOUT, body.try_next()));
    let next = loop {
        match timeout_at(buffer.deadline(), &mut next).await {
            Ok(next) => break next,
            Err(_) => buffer.on_deadline().await.map_err(buffer_failed)?,
        }
    };
    let next = next.map_err(|_| ObjectError::new(StatusCode::REQUEST_TIMEOUT, INCOMPLETE))?;
    next.map_err(|_| invalid(INCOMPLETE))
}

fn buffer_failed(error: BufferError) -> ObjectError {
    match error {
        BufferError::OutOfMemory => out_of_memory(MemoryExhausted),
        BufferError::Disk(error) => failed(error),
    }
}

/// Closing a connection with unread data would reset it, and the client might never see the error.
async fn discard(mut body: BodyDataStream) {
    while let Ok(Some(_)) = body.try_next().await {}
}

const INCOMPLETE: &str = "the body is incomplete, and nothing was stored";
const LINGER: Duration = Duration::from_secs(10);
