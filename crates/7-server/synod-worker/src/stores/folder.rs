//! [`Folder`]: whole files that are written and read as streams. Backups use it for object stores.

use std::io::{self, Read, Write};

/// A directory, or the objects under one prefix. All calls block.
pub trait Folder: Send + Sync {
    /// The names and sizes of the files directly in it.
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        self.list_after("")
    }

    /// The part of the list whose names sort after `name`.
    fn list_after(&self, name: &str) -> io::Result<Vec<(String, u64)>>;

    /// A file's contents and size.
    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)>;

    /// Starts a file, which stays invisible until it is finished.
    fn create(&self, name: &str) -> io::Result<Box<dyn NewFile>>;

    /// Stores a whole file.
    fn put(&self, name: &str, contents: Vec<u8>) -> io::Result<()> {
        let mut file = self.create(name)?;
        file.write_all(&contents)?;
        file.finish()
    }

    /// Makes all earlier deletions durable, also those of other processes.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    /// Deletes a file.
    fn delete(&self, name: &str) -> io::Result<()>;
}

/// A file that is discarded if it is dropped.
pub trait NewFile: Write {
    /// Makes it durable and visible.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

/// Opens `s3://BUCKET/PREFIX` with the endpoint and credentials in the environment.
#[cfg(feature = "s3")]
pub fn open_bucket_folder(url: &str) -> io::Result<Box<dyn Folder>> {
    super::s3::Buckets::new(super::background::runtime).folder(url)
}

/// Fails, because this build has no S3 client.
#[cfg(not(feature = "s3"))]
pub fn open_bucket_folder(_url: &str) -> io::Result<Box<dyn Folder>> {
    Err(io::Error::other("this binary was built without S3 support"))
}
