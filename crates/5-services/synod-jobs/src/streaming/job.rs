//! A streaming job as the engine sees it.
//!
//! Pairs travel as they are if keys are ordered by their bytes. With a comparator the engine's key is
//! the partition (two bytes, because the sort key does not tell it) and the sort key, and the
//! value holds the length of the real key, that key and the real value.

use super::child::folder::JobFolder;
use super::classes::{OutputClass, PartitionerClass};
use super::environment;
use super::files::JobFile;
use super::locations::HDFS_ROOT;
use super::partition;
use super::properties::Properties;
use super::settings::{Settings, TaskFunction};
use super::wire::output::LineWriter;
use super::wire::writer::PairWriter;
use super::wire::{Kind, key_number};
use crate::combine::PairSink;
use crate::emit::Emitter;
use crate::error::JobError;
use crate::job::Job;
use crate::named_job::{NamedJob, Options};
use crate::own_files::CacheFile;
use crate::spec::JobSpec;
use crate::task::TaskContext;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use synod_base::lock;

/// A job made of programs.
pub struct Streaming {
    pub(super) settings: Settings,
    pub(super) properties: Properties,
    pub(super) max_record_bytes: usize,
    /// Whether tasks write map output as lines, without reduce tasks.
    pub(super) map_lines: LineWriter,
    pub(super) reduce_lines: LineWriter,
    folder: Mutex<Option<Arc<JobFolder>>>,
    folder_parent: PathBuf,
    /// Where files of the job are that were sent here, by their names.
    at_hand: BTreeMap<String, PathBuf>,
}

/// Bytes of the partition in front of a sort key.
const PARTITION_BYTES: usize = 2;
/// Bytes of the length of a real key in a value.
const LENGTH_BYTES: usize = 4;

impl Streaming {
    /// The job that these properties describe.
    pub fn new(
        properties: Properties,
        max_record_bytes: u64,
        folder_parent: PathBuf,
    ) -> Result<Streaming, JobError> {
        let settings = Settings::read(&properties)?;
        let combines_to = match &settings.combiner {
            Some(TaskFunction::Command(_)) => settings.reduce.output.kinds(),
            _ => settings.map_kinds(),
        };
        if combines_to != settings.map_kinds() {
            return Err(JobError::BadSpec {
                what:
                    "the combiner and the mapper have different output formats: stream.map.output \
                     and stream.reduce.output must be equal when a combiner is used"
                        .to_owned(),
            });
        }
        let drops = settings.output == OutputClass::Null;
        let lines = |kinds| LineWriter::new(kinds, &settings.output_separator, drops);
        Ok(Streaming {
            map_lines: lines(settings.map_kinds()),
            reduce_lines: lines(settings.reduce_kinds()),
            max_record_bytes: usize::try_from(max_record_bytes).unwrap_or(usize::MAX),
            settings,
            properties,
            folder: Mutex::new(None),
            folder_parent,
            at_hand: BTreeMap::new(),
        })
    }

    /// Whether it runs programs of the user.
    pub fn runs_commands(&self) -> bool {
        self.settings.runs_commands()
    }

    /// The job's files on this machine, made when they are first asked for.
    pub(super) fn folder(&self, task: &TaskContext<'_>) -> Result<Arc<JobFolder>, JobError> {
        let mut folder = lock(&self.folder);
        if let Some(folder) = &*folder {
            return Ok(Arc::clone(folder));
        }
        let Settings { files, archives, .. } = &self.settings;
        let mut parent = self.folder_parent.as_path();
        if let Some(sandbox) = &task.sandbox {
            // The worker itself reads the files that were not shipped.
            for file in files.iter().chain(archives) {
                if !self.at_hand.contains_key(&file.name) {
                    sandbox.confinement.check(&file.path)?;
                }
            }
            parent = sandbox.job_folder;
        }
        let made = JobFolder::create(parent, files, archives, &self.at_hand)?;
        let made = Arc::new(made);
        *folder = Some(Arc::clone(&made));
        Ok(made)
    }

    /// Writes pairs as a reducer or combiner reads them.
    pub(super) fn pair_writer(&self) -> PairWriter {
        let pipes = &self.settings.reduce;
        PairWriter::new(pipes.input, self.settings.map_kinds(), &pipes.input_separator, false)
    }

    pub(super) fn orders_by_sort_key(&self) -> bool {
        !self.settings.sort_keys.is_plain()
    }

    /// Where a key goes.
    pub(super) fn partition_of(&self, key: &[u8], partitions: u32) -> u32 {
        let settings = &self.settings;
        match settings.partitioner {
            PartitionerClass::Hash | PartitionerClass::TotalOrder => {
                match settings.map_kinds().key {
                    Kind::Number => partition::by_number(key_number(key), partitions),
                    _ => partition::by_bytes(key, partitions),
                }
            }
            PartitionerClass::KeyField => match settings.map_kinds().key {
                Kind::Text => {
                    let fields = &settings.partition_fields;
                    partition::by_fields(fields, key, &mut Vec::new(), partitions)
                }
                kind => {
                    // The fields of what Java would print.
                    let text = super::wire::output::text(kind, key);
                    let fields = &settings.partition_fields;
                    partition::by_fields(fields, text.as_bytes(), &mut Vec::new(), partitions)
                }
            },
        }
    }
}

/// Encodes the pairs of a mapper or combiner in the form that the engine sorts.
#[derive(Debug, Default)]
pub(super) struct PairEncoder {
    key: Vec<u8>,
    value: Vec<u8>,
    lengths: Vec<usize>,
}

impl PairEncoder {
    /// Emits a pair of a mapper.
    #[inline]
    pub(super) fn emit(
        &mut self,
        job: &Streaming,
        reduces: u32,
        (key, value): (&[u8], &[u8]),
        out: &mut Emitter<'_, Streaming>,
    ) {
        if reduces == 0 || !job.orders_by_sort_key() {
            return out.emit(key, value);
        }
        self.key.clear();
        if !job.total_order() {
            let partition = job.partition_of(key, reduces) as u16;
            self.key.extend_from_slice(&partition.to_be_bytes());
        }
        self.form(job, key, value);
        out.emit(&self.key, &self.value);
    }

    /// Adds a combiner's pair to the partition that it is combining; `partition_key` is a key of that
    /// partition.
    pub(super) fn push(
        &mut self,
        job: &Streaming,
        partition_key: &[u8],
        (key, value): (&[u8], &[u8]),
        out: &mut PairSink<'_>,
    ) -> Result<(), JobError> {
        if !job.orders_by_sort_key() {
            return out.push(key, value);
        }
        self.key.clear();
        if !job.total_order() {
            self.key.extend_from_slice(&partition_key[..PARTITION_BYTES.min(partition_key.len())]);
        }
        self.form(job, key, value);
        out.push(&self.key, &self.value)
    }

    fn form(&mut self, job: &Streaming, key: &[u8], value: &[u8]) {
        job.settings.sort_keys.append(key, &mut self.lengths, &mut self.key);
        self.value.clear();
        // Records are far below 4 GiB.
        self.value.extend_from_slice(&(key.len() as u32).to_le_bytes());
        self.value.extend_from_slice(key);
        self.value.extend_from_slice(value);
    }
}

impl Streaming {
    /// Decodes an engine pair to the original key and value.
    #[inline]
    pub(super) fn real<'p>(&self, key: &'p [u8], value: &'p [u8]) -> (&'p [u8], &'p [u8]) {
        if !self.orders_by_sort_key() {
            return (key, value);
        }
        let length = value.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize);
        value[LENGTH_BYTES.min(value.len())..].split_at(length)
    }
}

impl NamedJob for Streaming {
    const NAME: &'static str = "streaming";
    const ABOUT: &'static str =
        "run external commands as mapper and reducer, as configured by `synod streaming`";
    const TAKES_ANY_OPTION: bool = true;
    const IS_SHOWN: bool = false;

    fn from_options(options: &Options<'_>) -> Result<Streaming, JobError> {
        let spec = options.spec();
        let properties = Properties::of_options(&spec.options);
        let parent = spec.spill_folder.clone().unwrap_or_else(std::env::temp_dir);
        let job = Streaming::new(properties, spec.max_record(), parent)?;
        Ok(Streaming { at_hand: spec.at_hand.clone(), ..job })
    }

    fn own_files(spec: &JobSpec) -> Result<Vec<CacheFile>, JobError> {
        let properties = Properties::of_options(&spec.options);
        let settings = Settings::read(&properties)?;
        // Like HDFS itself, the folder that replaces it is shared by all nodes.
        let root = properties.get(HDFS_ROOT).map(PathBuf::from);
        let everywhere = |file: &JobFile| {
            settings.files_in_place || root.as_ref().is_some_and(|root| file.path.starts_with(root))
        };
        let files = settings.files.iter().map(|file| (file, false));
        let archives = settings.archives.iter().map(|file| (file, true));
        let own = files.chain(archives).filter(|(file, _)| !everywhere(file));
        let own = own.map(|(JobFile { name, path }, is_archive)| CacheFile {
            name: name.clone(),
            path: path.clone(),
            is_archive,
        });
        Ok(own.collect())
    }
}

/// The attempt ID for logs and errors.
pub(super) fn attempt_name(properties: &Properties, task: &TaskContext<'_>) -> String {
    environment::AttemptIds::of(properties, task.kind, task.number, task.attempt).attempt
}
