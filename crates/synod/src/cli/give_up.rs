//! `synod give-up`: says which data of a partition has no copy left, and makes the partition work without it.

use std::io::{self, Write};
use std::ops::Range;

use clap::Args;
use synod::client::Remote;
use synod::files::{FileError, FileInfo, Files, Layout, List};
use synod_files::objects::has_parts;
use synod_tables::{
    COORDINATOR_TABLE, FILE_CHUNKS_TABLE, FILE_INDEX_TABLE, Loss, QUEUE_PREFIX, TRANSACTIONS_TABLE,
    Table, Tables,
};

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::plain;
use super::partitions::keys_of;

/// Give up the data of a partition of which no copy is left, so that the rest of it works again
#[derive(Args, Debug)]
#[command(mut_arg("timeout", |flag| flag.default_value("10m")))]
#[command(
    after_help = "Without --yes, this only prints what is lost. It refuses while a member that may have a copy is
down: start that member, or remove it.

Examples:
  synod give-up topic:orders/0
  synod give-up users/3 --yes"
)]
pub struct GiveUp {
    /// Partition, as `synod doctor` names it
    #[arg(value_name = "TABLE/NUMBER", value_parser = partition)]
    partition: (String, u32),
    /// Give the data up; this cannot be undone
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl GiveUp {
    pub fn run(self) -> Outcome {
        block_on(async {
            let (remote, (name, index)) = (self.cluster.connect()?, &self.partition);
            // The losses are printed first, in case the command is interrupted.
            let expected = remote.give_up(name, *index, true).await?;
            let table = remote.overview().await?.catalog.table(name)?.clone();
            let mut lost_files = self.report(&remote, &table, &expected).await?;
            let mut has_losses = !expected.is_empty();
            let files = Files::new(remote.clone());
            if self.yes {
                let mut further = remote.give_up(name, *index, false).await?;
                further.retain(|loss| !expected.contains(loss));
                has_losses |= !further.is_empty();
                lost_files.extend(self.report(&remote, &table, &further).await?);
                for page in lost_files {
                    files.remove_versions(&page).await?;
                }
            }
            // Only a partition that serves can tell which chunks it lacks.
            if name == FILE_CHUNKS_TABLE && (self.yes || !has_losses) {
                has_losses |= self.give_up_incomplete_files(&files, &table).await?;
            }
            let result = match (has_losses, self.yes) {
                (false, _) => format!("no data of {name}/{index} is known to be lost"),
                (true, false) => "nothing was changed; add --yes to give this up".to_owned(),
                (true, true) => format!("gave up the lost data of {name}/{index}"),
            };
            Ok(writeln!(io::stdout(), "{result}")?)
        })
    }

    /// Prints the files whose chunks were in lost writes, or that an interrupted command has left, and with
    /// `--yes` removes them. Returns whether there were any.
    async fn give_up_incomplete_files(
        &self,
        files: &Files,
        table: &Table,
    ) -> Result<bool, Failure> {
        let (mut next, mut has_any) = (Some(String::new()), false);
        while let Some(after) = next {
            let page = files.list_with_markers(List { after, ..List::below("") }).await?;
            for file in page.files {
                match read_blocks_in(files, &file, self.partition.1 as usize, table).await {
                    Ok(()) | Err(FileError::Changed(_)) => continue,
                    Err(FileError::MissingChunk(_)) => has_any = true,
                    Err(error) => {
                        let path = plain(&file.path);
                        writeln!(io::stderr(), "cannot check {path}; run the command again")?;
                        return Err(error.into());
                    }
                }
                writeln!(io::stdout(), "lost: the file {}", plain(&file.path))?;
                if self.yes {
                    files.remove_versions(&[file]).await?;
                }
            }
            next = page.next;
        }
        Ok(has_any)
    }

    /// Prints the losses. Returns the files that they affect, in pages.
    async fn report(
        &self,
        remote: &Remote,
        table: &Table,
        losses: &[Loss],
    ) -> Result<Vec<Vec<FileInfo>>, Failure> {
        let index = self.partition.1 as usize;
        for loss in losses {
            writeln!(io::stdout(), "lost: {}", describe(*loss, table, index))?;
        }
        let (files, mut pages) = (Files::new(remote.clone()), Vec::new());
        let mut next = (table.name == FILE_CHUNKS_TABLE && !losses.is_empty()).then(String::new);
        while let Some(after) = next {
            let page = files.list_with_markers(List { after, ..List::below("") }).await?;
            let is_lost = |own: &FileInfo| {
                losses.contains(&Loss::File(own.id.0))
                    || (losses == [Loss::Everything] && !blocks_in(own, index, table).is_empty())
            };
            let mut lost = Vec::new();
            for file in page.files {
                if contents_of(&files, &file).await?.iter().any(is_lost) {
                    writeln!(io::stdout(), "lost: the file {}", plain(&file.path))?;
                    lost.push(file);
                }
            }
            next = page.next;
            pages.push(lost);
        }
        Ok(pages)
    }
}

pub(super) fn describe(loss: Loss, table: &Table, index: usize) -> String {
    match loss {
        Loss::Records { first, last } => format!("the records at offsets {first} to {last}"),
        Loss::File(id) => format!("a block of the file with content ID {id}"),
        Loss::RecentWrites => {
            "any writes that did not reach the remaining replica, or follow damage in its log"
                .into()
        }
        _ if table.topic_name().is_some() => "all records; offsets start again at 0".into(),
        _ => match table.name.as_str() {
            COORDINATOR_TABLE => "all consumer groups, their offsets, and open transactions".into(),
            TRANSACTIONS_TABLE => "its share of recent request IDs and undelivered records".into(),
            FILE_INDEX_TABLE => "all files".into(),
            FILE_CHUNKS_TABLE => "all blocks of files in this partition".into(),
            name if name.starts_with(QUEUE_PREFIX) => "all tasks in this partition".into(),
            _ if index >= table.partitions.len() => "the rows that a split has moved here".into(),
            _ => format!("all keys of this partition ({})", keys_of(table, index)),
        },
    }
}

/// The file itself, or each of its parts as if it were a file.
async fn contents_of(files: &Files, file: &FileInfo) -> Result<Vec<FileInfo>, FileError> {
    if !has_parts(file.layout) {
        return Ok(vec![file.clone()]);
    }
    let parts = match files.objects().parts(&file.version()).await {
        // It has been replaced or removed.
        Err(FileError::UploadClosed | FileError::NoBucket(_)) => Vec::new(),
        found => found?,
    };
    let as_file =
        |id, size_bytes| FileInfo { id, size_bytes, layout: Layout::DEFAULT, ..file.clone() };
    Ok(parts.iter().map(|part| as_file(part.id, part.size_bytes)).collect())
}

/// Reads and discards the bytes of a file that this partition stores.
async fn read_blocks_in(
    files: &Files,
    file: &FileInfo,
    index: usize,
    table: &Table,
) -> Result<(), FileError> {
    let mut part_start = 0;
    for part in contents_of(files, file).await? {
        for block in blocks_in(&part, index, table) {
            let mut download = files.read(file, part_start + block.start..part_start + block.end);
            while download.next().await?.is_some() {}
        }
        part_start += part.size_bytes;
    }
    Ok(())
}

/// As ranges of bytes. Consecutive blocks are in consecutive partitions, starting at the file's content ID.
fn blocks_in(file: &FileInfo, index: usize, table: &Table) -> Vec<Range<u64>> {
    let (layout, count) = (file.layout, table.partitions.len() as u64);
    if layout.is_inline(file.size_bytes) {
        return Vec::new();
    }
    let block_bytes = layout.chunk_bytes * layout.chunks_per_block;
    (0..file.size_bytes.div_ceil(block_bytes))
        .filter(|block| file.id.0.wrapping_add(*block) % count == index as u64)
        .map(|block| block * block_bytes..file.size_bytes.min((block + 1) * block_bytes))
        .collect()
}

fn partition(text: &str) -> Result<(String, u32), String> {
    let parts = text.rsplit_once('/');
    let parsed = parts.and_then(|(table, index)| Some((table.to_owned(), index.parse().ok()?)));
    parsed.ok_or_else(|| "expected a partition such as users/3 or topic:orders/0".to_owned())
}
