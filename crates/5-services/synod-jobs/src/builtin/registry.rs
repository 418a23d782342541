//! The built-in jobs by their names: a job is one file and one line here.

use crate::error::JobError;
use crate::named_job::{JobInfo, JobVisitor, NamedJob, Options};
use crate::own_files::CacheFile;
use crate::passes::Passes;
use crate::progress::Progress;
use crate::spec::JobSpec;

macro_rules! registry {
    ($($job:ty,)+) => {
        /// The name, description and options of each built-in job.
        pub const BUILT_IN: &[JobInfo] = &[
            $(JobInfo::of::<$job>(),)+
            #[cfg(feature = "wasm")]
            JobInfo::of::<crate::wasm::Wasm<false>>(),
        ];

        /// Builds the job that a spec names and passes it to `visitor`. Compiling a WebAssembly module can
        /// take long; cancelling `progress` stops the wait.
        pub fn with_job<V: JobVisitor>(
            spec: &JobSpec,
            progress: &Progress,
            visitor: V,
        ) -> Result<V::Output, JobError> {
            $(if spec.job == <$job>::NAME {
                let job = <$job>::from_options(&Options::of::<$job>(spec)?)?;
                return Ok(visitor.visit(&job));
            })+
            #[cfg(not(feature = "wasm"))]
            let _ = progress;
            // The type of this one depends on its module.
            #[cfg(feature = "wasm")]
            if spec.job == WASM {
                return crate::wasm::with_wasm_job(spec, progress, visitor);
            }
            Err(unknown(spec))
        }

        /// The files that must be shipped with the job, excluding its inputs and files that all nodes can
        /// read.
        pub(crate) fn own_files(spec: &JobSpec) -> Result<Vec<CacheFile>, JobError> {
            $(if spec.job == <$job>::NAME {
                return <$job>::own_files(spec);
            })+
            #[cfg(feature = "wasm")]
            if spec.job == WASM {
                return crate::wasm::Wasm::<false>::own_files(spec);
            }
            Err(unknown(spec))
        }

        /// Applies the job's defaults to the spec, and returns its passes if it has several.
        pub(crate) fn prepare(
            spec: &mut JobSpec,
            progress: &Progress,
        ) -> Result<Option<Box<dyn Passes>>, JobError> {
            $(if spec.job == <$job>::NAME {
                Options::of::<$job>(spec)?;
                <$job>::prepare(spec)?;
                return <$job>::passes(spec);
            })+
            #[cfg(not(feature = "wasm"))]
            let _ = progress;
            #[cfg(feature = "wasm")]
            if spec.job == WASM {
                crate::wasm::prepare_wasm_job(spec, progress)?;
                return Ok(None);
            }
            Err(unknown(spec))
        }
    };
}

registry! {
    crate::builtin::wordcount::WordCount,
    crate::builtin::fieldcount::FieldCount,
    crate::builtin::grep::Grep,
    crate::builtin::loganalysis::LogAnalysis,
    crate::builtin::sort::Sort,
    crate::builtin::distinct::Distinct,
    crate::builtin::top_k::TopK,
    crate::builtin::top_k::TopKMerge,
    crate::builtin::inverted_index::InvertedIndex,
    crate::builtin::join::Join,
    crate::builtin::kmeans::KMeans,
    crate::builtin::kmeans::KMeansStart,
    crate::builtin::kmeans::KMeansCentres,
    crate::builtin::kmeans::KMeansAssign,
    crate::builtin::export::Export,
    crate::streaming::Streaming,
}

/// Name of the job whose functions are those of a WebAssembly module.
#[cfg(feature = "wasm")]
pub(crate) const WASM: &str = crate::wasm::Wasm::<false>::NAME;
#[cfg(not(feature = "wasm"))]
pub(crate) const WASM: &str = "wasm";

/// Whether the job cannot even be planned without the files that come with it.
pub fn is_planned_with_its_files(spec: &JobSpec) -> bool {
    spec.job == WASM
}

fn unknown(spec: &JobSpec) -> JobError {
    if spec.job == WASM {
        let what =
            "this binary was built without WebAssembly support: rebuild it with --features wasm";
        return JobError::BadSpec { what: what.to_owned() };
    }
    let shown = BUILT_IN.iter().filter(|job| job.is_shown).map(|job| job.name);
    JobError::UnknownJob { name: spec.job.clone(), known: shown.collect::<Vec<_>>().join(", ") }
}
