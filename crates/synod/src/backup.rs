//! The format of backup files, which only the server and the command line use.

pub use synod_archive::{
    BACKUP_PATH, BackupError, BackupRequest, BlockEncoder, Download, LAST_BACKUP_KEY, Listed,
    Location, Manifest, Message, Reader, Record, TableRows, Trigger,
};
