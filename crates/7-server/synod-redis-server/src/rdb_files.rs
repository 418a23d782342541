//! `SAVE`, `BGSAVE` and `LASTSAVE`, which concern `dump.rdb` in this node's data directory, and the file for
//! `SYNC`. A node writes one file at a time.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use synod_net::blocking::run_for_client;
use synod_redis::RdbFile;
use synod_resp::Reply;
use synod_tables::{REDIS_TABLE, Router};
use tokio::sync::Mutex;

use crate::rdb_export::{ExportError, export};

pub(crate) struct RdbFiles {
    router: Router,
    directory: PathBuf,
    /// Held while the temporary file is in use.
    writing: Mutex<()>,
    is_saving: AtomicBool,
    has_failed: AtomicBool,
    /// When `dump.rdb` was written, in seconds since 1970; 0 if there is none.
    last_save: AtomicU64,
}

impl RdbFiles {
    pub fn new(router: Router, directory: &Path) -> Arc<Self> {
        // What a crash has left, if anything.
        drop(fs::remove_file(directory.join(TEMPORARY_NAME)));
        Arc::new(RdbFiles {
            router,
            directory: std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned()),
            writing: Mutex::default(),
            is_saving: AtomicBool::default(),
            has_failed: AtomicBool::default(),
            last_save: modified_at(directory).unwrap_or(0).into(),
        })
    }

    pub async fn run(self: &Arc<Self>, command: &str, args: &[Bytes]) -> Reply {
        match args {
            _ if command == "lastsave" => return self.last_save.load(SeqCst).into(),
            [] => {}
            [option] if option.eq_ignore_ascii_case(b"schedule") => {}
            _ => return Reply::error("ERR syntax error"),
        }
        if self.is_saving.swap(true, SeqCst) {
            return Reply::error("ERR Background save already in progress");
        }
        let saved = tokio::spawn(self.clone().save());
        match command {
            "bgsave" => Reply::status("Background saving started"),
            _ => saved.await.unwrap_or_else(|error| failure(&error.into())),
        }
    }

    async fn save(self: Arc<Self>) -> Reply {
        let _writing = self.writing.lock().await;
        let saved = async {
            let (file, _) = self.write_temporary(REDIS_TABLE).await?;
            let directory = self.directory.clone();
            let finish = move || {
                file.sync_all()?;
                fs::rename(directory.join(TEMPORARY_NAME), directory.join(FILE_NAME))?;
                File::open(&directory)?.sync_all()?;
                modified_at(&directory)
            };
            self.last_save.store(run_for_client(finish).await??, SeqCst);
            Ok(Reply::OK)
        };
        let saved = saved.await;
        self.remove_temporary().await;
        self.has_failed.store(saved.is_err(), SeqCst);
        self.is_saving.store(false, SeqCst);
        saved.unwrap_or_else(|error| failure(&error))
    }

    /// A file without a name, which is deleted when its chunks are dropped.
    pub async fn for_transfer(&self, table: &str) -> Result<RdbFile, Reply> {
        let _writing = self.writing.lock().await;
        let written = self.write_temporary(table).await;
        self.remove_temporary().await;
        let (file, length) = written.map_err(|error| failure(&error))?;
        let chunks = stream::unfold((file, 0), move |(file, offset)| async move {
            let mut chunk = vec![0; CHUNK_BYTES.min(length - offset) as usize];
            let end = offset + chunk.len() as u64;
            let read =
                move || file.read_exact_at(&mut chunk, offset).map(|()| (chunk, (file, end)));
            run_for_client(read).await.ok()?.ok().filter(|_| end > offset)
        });
        Ok(RdbFile { length, chunks: chunks.boxed() })
    }

    async fn write_temporary(&self, table: &str) -> Result<(Arc<File>, u64), ExportError> {
        let path = self.directory.join(TEMPORARY_NAME);
        let create =
            || File::options().read(true).write(true).create(true).truncate(true).open(path);
        let file = Arc::new(run_for_client(create).await??);
        Ok((file.clone(), export(&self.router, table, file).await?))
    }

    async fn remove_temporary(&self) {
        let path = self.directory.join(TEMPORARY_NAME);
        // It is gone if it was renamed.
        drop(run_for_client(|| fs::remove_file(path)).await);
    }

    pub fn info(&self) -> Vec<(&'static str, String)> {
        let status = if self.has_failed.load(SeqCst) { "err" } else { "ok" };
        vec![
            ("rdb_bgsave_in_progress", u8::from(self.is_saving.load(SeqCst)).to_string()),
            ("rdb_last_save_time", self.last_save.load(SeqCst).to_string()),
            ("rdb_last_bgsave_status", status.into()),
        ]
    }

    pub fn settings(&self) -> Vec<(&'static str, String)> {
        vec![("dir", self.directory.display().to_string()), ("dbfilename", FILE_NAME.into())]
    }
}

fn modified_at(directory: &Path) -> io::Result<u64> {
    let time = fs::metadata(directory.join(FILE_NAME))?.modified()?;
    Ok(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
}

fn failure(error: &ExportError) -> Reply {
    tracing::warn!("cannot write an RDB file: {error}");
    Reply::error(format!("ERR cannot write an RDB file: {error}"))
}

const FILE_NAME: &str = "dump.rdb";
const TEMPORARY_NAME: &str = "dump.rdb.part";
const CHUNK_BYTES: u64 = 256 * 1024;
