//! The names of earlier releases, kept so that programs written against them still compile.
//!
//! Each module here holds the former names of one public module, which re-exports them. Former methods
//! follow the modules. Synod's own code uses none of them.

#![allow(deprecated, reason = "some aliases are exported under several paths")]

use crate::cluster::attempt::WorkMeter;
use crate::cluster::destination::Destination;
use crate::cluster::worker::ClaimedTask;
use crate::cluster::{
    Change, Coordinator, JobId, JobRecord, JobView, Program, TaskId, TaskRecord, Versioned, View,
    WorkerId, WorkerRecord,
};
use crate::commit::OutputFolder;
use crate::input::pattern::Pattern;
use crate::streaming::aggregate::Aggregator;
use crate::streaming::properties::conf_file::ConfFiles;
use crate::streaming::properties::table::Support;
use crate::streaming::report::Reports;
use crate::{
    Emitter, Estimate, Forecast, Job, JobError, JobPlan, JobSpec, Progress, Snapshot, TaskKind,
};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

pub(crate) mod builtin {
    pub use crate::{
        jobs::{run_built_in, run_built_in_with},
        named_job::{self as options, JobVisitor},
    };

    /// The former path of `passes`.
    pub mod passes {
        pub use crate::jobs::{only_pass, run_passes};
        pub use crate::passes::*;
    }
}

pub(crate) mod cluster {
    pub use super::{
        cluster_attempt_slot::*, cluster_claim::Chooser, cluster_coordinator::*, cluster_view::*,
    };

    #[deprecated(note = "renamed to `attempt_slot`")]
    #[doc(hidden)]
    pub use crate::cluster::attempt_slot as seat;

    #[deprecated(note = "renamed to `capacity`")]
    #[doc(hidden)]
    pub use crate::cluster::capacity as room;

    #[deprecated(note = "renamed to `file_pack`")]
    #[doc(hidden)]
    pub use crate::cluster::file_pack as sent;

    #[deprecated(note = "renamed to `status`")]
    #[doc(hidden)]
    pub use crate::cluster::status as shown;
}

pub(crate) mod cluster_attempt_slot {
    #[deprecated(note = "renamed to `AttemptSlot`")]
    #[doc(hidden)]
    pub use crate::cluster::AttemptSlot as Seat;
}

pub(crate) mod cluster_capacity {
    use super::*;

    /// The former name of `total_slots`.
    #[deprecated(note = "renamed to `total_slots`")]
    pub fn slots_together<'a>(workers: impl Iterator<Item = &'a WorkerRecord> + Clone) -> u32 {
        crate::cluster::capacity::total_slots(workers)
    }
}

pub(crate) mod cluster_claim {
    /// The former name of `ClaimRequest`.
    #[deprecated(note = "renamed to `ClaimRequest`")]
    pub type Asking<'a> = crate::cluster::claim::ClaimRequest<'a>;

    /// The former name of `TaskSelector`.
    #[deprecated(note = "renamed to `TaskSelector`")]
    pub type Chooser = crate::cluster::claim::TaskSelector;
}

pub(crate) mod cluster_coordinator {
    /// The former name of `LeaderKey`.
    #[deprecated(note = "renamed to `LeaderKey`")]
    pub type Elected = crate::cluster::coordinator::LeaderKey;

    #[deprecated(note = "renamed to `LeaderKey`")]
    #[doc(hidden)]
    pub use crate::cluster::LeaderKey as Office;
}

pub(crate) mod cluster_file_pack {
    #[deprecated(note = "renamed to `FilePack`")]
    #[doc(hidden)]
    pub use crate::own_files::FilePack as Sent;

    pub use super::own_files::*;
}

pub(crate) mod cluster_output {
    use super::*;

    /// The former name of `remove_temporary`.
    #[deprecated(note = "renamed to `remove_temporary`")]
    pub fn tidy(output: &Path, job: &JobId, progress: &Progress) -> Result<(), JobError> {
        crate::cluster::output::remove_temporary(output, job, progress)
    }
}

pub(crate) mod cluster_status {
    use super::*;

    /// The former name of `ProgressRow`.
    #[deprecated(note = "renamed to `ProgressRow`")]
    pub type Progressed = crate::cluster::status::ProgressRow;

    /// The former name of `EstimateRow`.
    #[deprecated(note = "renamed to `EstimateRow`")]
    pub type PaceRow = crate::cluster::status::EstimateRow;

    /// The former name of `progress_snapshot`.
    #[deprecated(note = "renamed to `progress_snapshot`")]
    pub fn shown_snapshot(view: &JobView, record: &JobRecord) -> Snapshot {
        crate::cluster::status::progress_snapshot(view, record)
    }
}

pub(crate) mod cluster_view {
    /// The former name of `Versioned`.
    #[deprecated(note = "renamed to `Versioned`")]
    pub type Stamped<T> = crate::cluster::view::Versioned<T>;
}

pub(crate) mod cluster_worker {
    use super::*;

    /// The former name of `ClaimedTask`.
    #[deprecated(note = "renamed to `ClaimedTask`")]
    pub type Held = crate::cluster::worker::ClaimedTask;

    /// The former name of `AttemptOutput`.
    #[deprecated(note = "renamed to `AttemptOutput`")]
    pub type Made = crate::cluster::worker::AttemptOutput;

    /// The former name of `AttemptProgress`.
    #[deprecated(note = "renamed to `AttemptProgress`")]
    pub type Pace = crate::cluster::worker::AttemptProgress;

    /// The former name of `WorkerIdentity`.
    #[deprecated(note = "renamed to `WorkerIdentity`")]
    pub type Identity = crate::cluster::worker::WorkerIdentity;

    /// The former name of `holds_claim`.
    #[deprecated(note = "renamed to `holds_claim`")]
    pub fn still_held(job: Option<&JobView>, held: &ClaimedTask) -> bool {
        crate::cluster::worker::holds_claim(job, held)
    }
}

pub(crate) mod commit {
    /// The former name of `TaskFiles`.
    #[deprecated(note = "renamed to `TaskFiles`")]
    pub type Publish<'a> = crate::commit::TaskFiles<'a>;

    pub use super::manifest::*;
}

pub(crate) mod error {
    use super::*;

    /// The former name of `is_resource_exhausted`.
    #[deprecated(note = "renamed to `is_resource_exhausted`")]
    pub fn is_lack(error: &io::Error) -> bool {
        crate::error::is_resource_exhausted(error)
    }
}

pub(crate) mod forecast {
    /// The former name of `Estimate`.
    #[deprecated(note = "renamed to `Estimate`")]
    pub type Pace = crate::forecast::Estimate;
}

pub(crate) mod given_up {
    /// The former name of `is_within_failure_limit`.
    #[deprecated(note = "renamed to `is_within_failure_limit`")]
    pub fn may_go_on(percent: u32, failed: u64, total: u64) -> bool {
        crate::given_up::is_within_failure_limit(percent, failed, total)
    }
}

pub(crate) mod input {
    pub use super::input_pattern::*;
}

pub(crate) mod input_pattern {
    /// Like `expand_braces`, with the error as text.
    #[deprecated(note = "use `expand_braces`, which returns a typed error")]
    pub fn unfold(pattern: &str) -> Result<Vec<String>, String> {
        crate::input::expand_braces(pattern).map_err(|error| error.to_string())
    }
}

pub(crate) mod size {
    /// Like `bytes`, with the error as text.
    #[deprecated(note = "use `bytes`, which returns a typed error")]
    pub fn parse(text: &str) -> Result<u64, String> {
        crate::size::bytes(text).map_err(|error| error.to_string())
    }

    /// Like `memory_bytes`, with the error as text.
    #[deprecated(note = "use `memory_bytes`, which returns a typed error")]
    pub fn parse_memory(text: &str) -> Result<u64, String> {
        crate::size::memory_bytes(text).map_err(|error| error.to_string())
    }
}

pub(crate) mod root {
    pub use super::forecast::*;

    #[deprecated(note = "renamed to `Forecast`")]
    #[doc(hidden)]
    pub use crate::Forecast as Outlook;

    #[deprecated(note = "renamed to `input_warnings`")]
    #[doc(hidden)]
    pub use crate::input_warnings as left_out;

    /// The former name of `forecast`.
    #[deprecated(note = "renamed to `forecast`")]
    pub mod outlook {
        pub use super::{Outlook, Pace};
    }
}

pub(crate) mod manifest {
    /// The former name of `JobStats`.
    #[deprecated(note = "renamed to `JobStats`")]
    pub type Account = crate::manifest::JobStats;
}

pub(crate) mod memory_limit {
    /// The former name of `is_allocation_fallible`.
    #[deprecated(note = "renamed to `is_allocation_fallible`")]
    pub fn can_do_without() -> bool {
        crate::memory_limit::is_allocation_fallible()
    }
}

pub(crate) mod own_files {
    /// The former name of `CacheFile`.
    #[deprecated(note = "renamed to `CacheFile`")]
    pub type OwnFile = crate::own_files::CacheFile;

    /// The former name of `PackVerifier`.
    #[deprecated(note = "renamed to `PackVerifier`")]
    pub type Check = crate::own_files::PackVerifier;
}

pub(crate) mod priority {
    #[deprecated(note = "renamed to `ParsePriorityError`")]
    #[doc(hidden)]
    pub use crate::priority::ParsePriorityError as NoPriority;
}

pub(crate) mod quarantine {
    /// The former name of `SkipList`.
    #[deprecated(note = "renamed to `SkipList`")]
    pub type LeftOut = crate::quarantine::SkipList;
}

pub(crate) mod run_store {
    /// The former name of `Reservation`.
    #[deprecated(note = "renamed to `Reservation`")]
    pub type Grant = crate::run::store::Reservation;
}

pub(crate) mod streaming_arguments_lint_scripts {
    /// The former name of `LintContext`.
    #[deprecated(note = "renamed to `LintContext`")]
    pub type Beside<'b> = crate::streaming::arguments::lint::scripts::LintContext<'b>;

    /// The former name of `ReadShipped`.
    #[deprecated(note = "renamed to `ReadShipped`")]
    pub type Look<'l> = crate::streaming::arguments::lint::scripts::ReadShipped<'l>;

    #[deprecated(note = "renamed to `ScriptRole`")]
    #[doc(hidden)]
    pub use crate::streaming::arguments::lint::scripts::ScriptRole as Place;

    /// The former name of `ShippedFile`.
    #[deprecated(note = "renamed to `ShippedFile`")]
    pub type Shipped = crate::streaming::arguments::lint::scripts::ShippedFile;

    /// The former name of `MAX_SCRIPT_BYTES`.
    #[deprecated(note = "renamed to `MAX_SCRIPT_BYTES`")]
    pub const LOOKED_AT_BYTES: u64 = crate::streaming::arguments::lint::scripts::MAX_SCRIPT_BYTES;
}

pub(crate) mod streaming_arguments_submission {
    /// The former name of `SubmitContext`.
    #[deprecated(note = "renamed to `SubmitContext`")]
    pub type Outside<'o> = crate::streaming::arguments::submission::SubmitContext<'o>;
}

pub(crate) mod streaming_child {
    pub use super::streaming_child_pump::*;
}

pub(crate) mod streaming_child_archive {
    /// The former name of `UnpackLimits`.
    #[deprecated(note = "renamed to `UnpackLimits`")]
    pub type Limits = crate::streaming::child::archive::UnpackLimits;
}

pub(crate) mod streaming_child_end {
    /// The former name of `ProcessGroup`.
    #[deprecated(note = "renamed to `ProcessGroup`")]
    pub type Group = crate::streaming::child::end::ProcessGroup;
}

pub(crate) mod streaming_child_pump {
    /// The former name of `Timeouts`.
    #[deprecated(note = "renamed to `Timeouts`")]
    pub type Patience = crate::streaming::child::pump::Timeouts;

    #[deprecated(note = "renamed to `FeedResult`")]
    #[doc(hidden)]
    pub use crate::streaming::child::pump::FeedResult as Fed;
}

pub(crate) mod streaming_environment {
    /// The former name of `AttemptIds`.
    #[deprecated(note = "renamed to `AttemptIds`")]
    pub type Identity = crate::streaming::environment::AttemptIds;

    /// The former name of `CommandContext`.
    #[deprecated(note = "renamed to `CommandContext`")]
    pub type Place<'a> = crate::streaming::environment::CommandContext<'a>;
}

pub(crate) mod streaming_properties {
    #[deprecated(note = "renamed to `table`")]
    #[doc(hidden)]
    pub use crate::streaming::properties::table as aliases;
}

pub(crate) mod streaming_properties_known {
    pub use super::streaming_properties_table::*;
}

pub(crate) mod streaming_properties_table {
    use super::*;

    #[deprecated(note = "renamed to `Support`")]
    #[doc(hidden)]
    pub use crate::streaming::properties::table::Support as Use;

    /// The former name of `support_of`.
    #[deprecated(note = "renamed to `support_of`")]
    pub fn use_of(present: &str) -> Support {
        crate::streaming::properties::table::support_of(present)
    }
}

pub(crate) mod streaming_report {
    /// The former name of `CounterGroups`.
    #[deprecated(note = "renamed to `CounterGroups`")]
    pub type CountersOf = crate::streaming::report::CounterGroups;
}

pub(crate) mod streaming_settings {
    #[deprecated(note = "renamed to `TaskFunction`")]
    #[doc(hidden)]
    pub use crate::streaming::settings::TaskFunction as Worker;
}

pub(crate) mod streaming_wire_typed_bytes {
    #[deprecated(note = "renamed to `TypedBytesError`")]
    #[doc(hidden)]
    pub use crate::streaming::wire::typed_bytes::TypedBytesError as NotTyped;
}

impl Aggregator {
    /// Like `for_key`, with the error as text.
    #[deprecated(note = "use `for_key`, which returns a typed error")]
    pub fn of_key(key: &[u8], most_unique: Option<usize>) -> Result<(Aggregator, &[u8]), String> {
        Aggregator::for_key(key, most_unique).map_err(|error| error.to_string())
    }

    /// Like `add_value`, with the error as text.
    #[deprecated(note = "use `add_value`, which returns a typed error")]
    pub fn add(&mut self, value: &[u8]) -> Result<(), String> {
        self.add_value(value).map_err(|error| error.to_string())
    }
}

impl ConfFiles {
    /// Like `add_resource`, with the error as text.
    #[deprecated(note = "use `add_resource`, which returns a typed error")]
    pub fn add(&mut self, text: &str) -> Result<(), String> {
        self.add_resource(text).map_err(|error| error.to_string())
    }
}

impl Coordinator {
    /// The former name of `set_wall_clock`.
    #[deprecated(note = "renamed to `set_wall_clock`")]
    pub fn tell_time(&mut self, unix_ms: u64) {
        self.set_wall_clock(unix_ms)
    }

    /// The former name of `on_change_too_large`.
    #[deprecated(note = "renamed to `on_change_too_large`")]
    pub fn told_too_large(&mut self) {
        self.on_change_too_large()
    }

    /// The former name of `acknowledge`.
    #[deprecated(note = "renamed to `acknowledge`")]
    pub fn noticed(&self, id: &JobId, job: &Versioned<JobRecord>) -> Change {
        self.acknowledge(id, job)
    }

    /// The former name of `planning_failed`.
    #[deprecated(note = "renamed to `planning_failed`")]
    pub fn not_planned(&self, id: &JobId, job: &Versioned<JobRecord>, why: String) -> Change {
        self.planning_failed(id, job, why)
    }

    /// The former name of `commit_failed`.
    #[deprecated(note = "renamed to `commit_failed`")]
    pub fn not_committed(&self, id: &JobId, job: &Versioned<JobRecord>, why: String) -> Change {
        self.commit_failed(id, job, why)
    }

    /// The former name of `commit_hung`.
    #[deprecated(note = "renamed to `commit_hung`")]
    pub fn commit_unanswered(&self, id: &JobId, view: &View, job: &Versioned<JobRecord>) -> Change {
        self.commit_hung(id, view, job)
    }

    /// Like `store_plan`, with the error as text.
    #[deprecated(note = "use `store_plan`, which returns a typed error")]
    pub fn planned(
        &self,
        id: &JobId,
        job: &Versioned<JobRecord>,
        plan: &JobPlan,
        program: Program<'_>,
    ) -> Result<Vec<Change>, String> {
        self.store_plan(id, job, plan, program).map_err(|error| error.to_string())
    }
}

impl Destination<'_> {
    /// The former name of `remove_temporary`.
    #[deprecated(note = "renamed to `remove_temporary`")]
    pub fn tidy(&self, progress: &Progress) -> Result<(), JobError> {
        self.remove_temporary(progress)
    }
}

impl<J: Job> Emitter<'_, J> {
    /// The former name of `set_position`.
    #[deprecated(note = "renamed to `set_position`")]
    pub fn stand_at(&mut self, offset: u64, number: u64) {
        self.set_position(offset, number)
    }
}

impl Forecast {
    /// The former name of `observe`.
    #[deprecated(note = "renamed to `observe`")]
    pub fn look(&mut self, now: Duration, seen: &Snapshot) -> Estimate {
        self.observe(now, seen)
    }
}

impl JobError {
    /// The former name of `is_resource_exhausted`.
    #[deprecated(note = "renamed to `is_resource_exhausted`")]
    pub fn is_lack(&self) -> bool {
        self.is_resource_exhausted()
    }

    /// The former name of `affects_whole_job`.
    #[deprecated(note = "renamed to `affects_whole_job`")]
    pub fn is_of_whole_job(&self) -> bool {
        self.affects_whole_job()
    }
}

impl JobSpec {
    /// The former name of `is_speculative`.
    #[deprecated(note = "renamed to `is_speculative`")]
    pub fn may_run_twice(&self, kind: TaskKind) -> bool {
        self.is_speculative(kind)
    }

    /// The former name of `display_name`.
    #[deprecated(note = "renamed to `display_name`")]
    pub fn shown_name(&self) -> &str {
        self.display_name()
    }
}

impl JobView {
    /// The former name of `retried`.
    #[deprecated(note = "renamed to `retried`")]
    pub fn troubled(&self) -> impl Iterator<Item = (TaskId, &Versioned<TaskRecord>)> {
        self.retried()
    }

    /// The former name of `map_outputs_available`.
    #[deprecated(note = "renamed to `map_outputs_available`")]
    pub fn maps_are_there(&self, workers: &BTreeMap<WorkerId, Versioned<WorkerRecord>>) -> bool {
        self.map_outputs_available(workers)
    }
}

impl OutputFolder {
    /// The former name of `remove_temporary`.
    #[deprecated(note = "renamed to `remove_temporary`")]
    pub fn tidy(&self) -> Result<(), JobError> {
        self.remove_temporary()
    }
}

impl Pattern {
    /// The former name of `matches`.
    #[deprecated(note = "renamed to `matches`")]
    pub fn fits(&self, text: &str) -> bool {
        self.matches(text)
    }

    /// The former name of `matches_path`.
    #[deprecated(note = "renamed to `matches_path`")]
    pub fn fits_path(&self, path: &str) -> bool {
        self.matches_path(path)
    }

    /// Like `parse`, with the error as text.
    #[deprecated(note = "use `parse`, which returns a typed error")]
    pub fn new(text: &str) -> Result<Pattern, String> {
        Pattern::parse(text).map_err(|error| error.to_string())
    }
}

impl Progress {
    /// The former name of `set_status`.
    #[deprecated(note = "renamed to `set_status`")]
    pub fn say(&self, status: &str) {
        self.set_status(status)
    }

    /// The former name of `report_progress`.
    #[deprecated(note = "renamed to `report_progress`")]
    pub fn note_move(&self) {
        self.report_progress()
    }

    /// The former name of `report_record_progress`.
    #[deprecated(note = "renamed to `report_record_progress`")]
    pub fn note_small_move(&self) {
        self.report_record_progress()
    }

    /// The former name of `activity`.
    #[deprecated(note = "renamed to `activity`")]
    pub fn moves(&self) -> u64 {
        self.activity()
    }
}

impl Reports {
    /// The former name of `stderr_tail`.
    #[deprecated(note = "renamed to `stderr_tail`")]
    pub fn last_words(&self) -> String {
        self.stderr_tail()
    }
}

impl WorkMeter {
    /// The former name of `activity`.
    #[deprecated(note = "renamed to `activity`")]
    pub fn moves(&self) -> u64 {
        self.activity()
    }
}
