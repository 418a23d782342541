//! `synod files`: the commands and their arguments.

mod list;
pub mod names;
pub mod transfer;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use synod::files::{FileError, Files};
use synod_base::readable::counted;

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::plain;
use names::{Entry, path_of};
use transfer::Transfers;

/// Store files in the cluster; jobs name them synod://PATH
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod files put books/*.txt books/
  synod files ls books
  synod run wordcount synod://books --output synod://counts --endpoints 127.0.0.1:2379
  synod files get counts/part-00000 - | head
  synod files rm -r counts")]
pub struct FileCommands {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Put(Put),
    Get(Get),
    Ls(list::Ls),
    Rm(Rm),
}

/// Upload files or directories; each file appears when it is complete
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod files put photo.jpg ann/
  synod files put - notes/today.txt < today.txt")]
struct Put {
    /// Local files or directories, or - for standard input
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<PathBuf>,
    /// The new path; if it ends with a slash or is a directory, the sources go into it
    path: String,
    /// Fail instead of replacing a file
    #[arg(long)]
    no_clobber: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Download a file or a directory
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod files get ann/photo.jpg
  synod files get counts/part-00000 - | head")]
struct Get {
    /// A file or a directory in the cluster
    path: String,
    /// The local name, a directory to download into, or - for standard output
    #[arg(default_value = ".")]
    target: PathBuf,
    /// Fail instead of replacing a file
    #[arg(long)]
    no_clobber: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Remove files
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod files rm ann/photo.jpg
  synod files rm -r counts")]
struct Rm {
    /// Files, or with -r directories
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
    /// Remove a directory with all files below it
    #[arg(short, long)]
    recursive: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl FileCommands {
    pub fn run(self) -> Outcome {
        block_on(Box::pin(async {
            match self.command {
                Command::Put(command) => command.run().await,
                Command::Get(command) => command.run().await,
                Command::Ls(command) => command.run().await,
                Command::Rm(command) => command.run().await,
            }
        }))
    }
}

impl Put {
    async fn run(self) -> Outcome {
        let (path, files) = (path_of(&self.path)?, connect(&self.cluster).await?);
        let transfers = Transfers::new(&files, "uploading", !self.no_clobber);
        transfers.upload_all(&self.sources, path).await?;
        eprintln!("uploaded {}", transfers.summary());
        Ok(())
    }
}

impl Get {
    async fn run(self) -> Outcome {
        let (path, files) = (path_of(&self.path)?, connect(&self.cluster).await?);
        let entry = Entry::existing(&files, path).await?;
        if self.target == Path::new("-") {
            return transfer::print(&files, entry.file()?).await;
        }
        let transfers = Transfers::new(&files, "downloading", !self.no_clobber);
        transfers.download_all(&entry, &self.target).await?;
        eprintln!("downloaded {}", transfers.summary());
        Ok(())
    }
}

impl Rm {
    async fn run(self) -> Outcome {
        let (files, mut removed) = (connect(&self.cluster).await?, 0);
        for path in &self.paths {
            removed += Entry::existing(&files, path_of(path)?)
                .await?
                .remove(&files, self.recursive)
                .await?;
        }
        eprintln!("removed {}", counted(removed as usize, "file"));
        Ok(())
    }
}

/// Fails at once if no node answers. Later calls wait for one.
pub async fn connect(cluster: &Cluster) -> Result<Files, Failure> {
    let remote = cluster.connect()?;
    remote.known_members().await?;
    Ok(Files::new(remote))
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        Failure::Failed(plain(&error.to_string()))
    }
}
