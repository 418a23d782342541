//! Whatever a program could name of the library in the first released version it can still name: a name that
//! moves leaves another one behind. Only names are looked at here; what they do is what all other tests are
//! for.

#![expect(unused_imports, reason = "that they are found is the test")]

use synod::client::conformance::run_all as _;
use synod::client::counter::{Counter as _, NumberError as _};
use synod::client::election::{
    Leadership as _, Observer as _, OwnershipError as _, campaign as _, leader as _, lost as _,
    observe as _, proclaim as _, resign as _,
};
use synod::client::embedded::{Embedded as _, Inbound as _, NodeHandle as _, WatchStream as _};
use synod::client::error::{Advice as _, ClientError as _};
use synod::client::id::IdAllocator as _;
use synod::client::kv::{
    Answer as _, Consistency as _, Deleted as _, Kv as _, LeaseGranted as _, WatchBatch as _,
};
use synod::client::lock::{LockHeld as _, OwnershipError as _, lock as _, lost as _, unlock as _};
use synod::client::remote::{EndpointStatus as _, Remote as _, RemoteOptions as _};
use synod::client::session::Session as _;
use synod::client::watcher::Watcher as _;
use synod::client::wire::{
    delete_request as _, header as _, key_value as _, member as _, put_request as _,
    range_request as _, range_result as _, request_error as _, txn_request as _, txn_result as _,
    watch_create as _, watch_event as _,
};
use synod::client::{
    Advice as _, Answer as _, ClientError as _, Consistency as _, Deleted as _, Embedded as _,
    EndpointStatus as _, Happened as _, Header as _, Inbound as _, Kv as _, LeaseGranted as _,
    LeaseTimeToLive as _, Member as _, NodeHandle as _, OwnershipError as _, Remote as _,
    RemoteOptions as _, RequestError as _, Session as _, WatchBatch as _, WatchEvent as _,
    WatchSpec as _, WatchStream as _, Watcher as _,
};
use synod::jobs::builtin::distinct::Distinct as _;
use synod::jobs::builtin::field::warning as _;
use synod::jobs::builtin::fieldcount::FieldCount as _;
use synod::jobs::builtin::grep::Grep as _;
use synod::jobs::builtin::inverted_index::InvertedIndex as _;
use synod::jobs::builtin::join::Join as _;
use synod::jobs::builtin::kmeans::{
    KMeans as _, KMeansAssign as _, KMeansCentres as _, KMeansStart as _,
};
use synod::jobs::builtin::loganalysis::LogAnalysis as _;
use synod::jobs::builtin::options::{JobInfo as _, JobOption as _, NamedJob as _, Options as _};
use synod::jobs::builtin::passes::{
    Pass as _, PassDone as _, Passes as _, only_pass as _, run_passes as _,
};
use synod::jobs::builtin::sort::Sort as _;
use synod::jobs::builtin::top_k::{TopK as _, TopKMerge as _};
use synod::jobs::builtin::wordcount::WordCount as _;
use synod::jobs::builtin::{
    JobVisitor as _, is_planned_with_its_files as _, run_built_in as _, run_built_in_with as _,
};
use synod::jobs::cluster::attempt::{
    Attempt as _, AttemptError as _, WorkMeter as _, failure_of as _, remove_output as _,
};
use synod::jobs::cluster::bounds::{MAX_END_BYTES as _, MAX_SPEC_BYTES as _, MAX_TASK_BYTES as _};
use synod::jobs::cluster::change::{Change as _, MAX_WRITES as _};
use synod::jobs::cluster::claim::{Asking as _, Chooser as _, Claim as _};
use synod::jobs::cluster::coordinator::{
    Coordinator as _, Limits as _, Office as _, Planner as _, Program as _, Step as _, Work as _,
};
use synod::jobs::cluster::destination::{Destination as _, no_staging_folder as _};
use synod::jobs::cluster::names::{
    BadName as _, ELECTION as _, FILES as _, JobId as _, JobKey as _, Key as _, PREFIX as _,
    TaskId as _, TaskKind as _, WORKERS as _, WorkerId as _,
};
use synod::jobs::cluster::output::{
    Winner as _, attempt_path as _, check_absent as _, clean as _, commit as _, create as _,
    create_attempt as _, remove_attempt as _, side_folder as _, tidy as _,
};
use synod::jobs::cluster::records::{
    AttemptFailure as _, BadRecord as _, ClaimRecord as _, Ended as _, JobRecord as _,
    JobState as _, Span as _, TaskDone as _, TaskOutput as _, TaskRecord as _, Totals as _,
    UnreadableRecord as _, WorkerRecord as _, decode as _, encode as _, shortened as _,
};
use synod::jobs::cluster::report::{
    FailureRow as _, JobReport as _, MAX_FAILURES as _, MAX_TASKS as _, Skew as _, TaskRow as _,
};
use synod::jobs::cluster::room::slots_together as _;
use synod::jobs::cluster::seat::Seat as _;
use synod::jobs::cluster::sent::{
    Check as _, MAX_PACK_BYTES as _, OwnFile as _, PIECE_BYTES as _, Sent as _, pack as _,
    unpack as _,
};
use synod::jobs::cluster::shares::Shares as _;
use synod::jobs::cluster::shown::{
    JobDetail as _, JobRow as _, MAX_ROWS as _, PaceRow as _, Progressed as _, RunningRow as _,
    SpecRow as _, WorkerRow as _, phase_name as _, shown_snapshot as _, state_of as _,
    workers as _,
};
use synod::jobs::cluster::shuffle::{
    Fetch as _, FetchError as _, MapLocation as _, map_file_name as _,
};
use synod::jobs::cluster::view::{JobView as _, Stamped as _, View as _};
use synod::jobs::cluster::winners::Winners as _;
use synod::jobs::cluster::worker::{
    Held as _, Identity as _, Made as _, Pace as _, done as _, failed as _, given_back as _,
    refreshed as _, still_held as _, stray_claim as _, unreadable as _,
};
use synod::jobs::cluster::{
    Change as _, Chooser as _, Coordinator as _, JobId as _, JobRecord as _, JobReport as _,
    JobState as _, JobView as _, Limits as _, Office as _, Planner as _, Program as _, Seat as _,
    Stamped as _, Step as _, TaskId as _, TaskKind as _, TaskRecord as _, View as _, Work as _,
    WorkerId as _, WorkerRecord as _,
};
use synod::jobs::combine::PairSink as _;
use synod::jobs::commit::{
    Account as _, Cut as _, Manifest as _, Naming as _, OutputFolder as _, Part as _, Publish as _,
    SUCCESS as _, TEMPORARY as _,
};
use synod::jobs::counters::{
    Counters as _, MAX_USER_COUNTER_BYTES as _, MAX_USER_COUNTERS as _, NameBytes as _,
};
use synod::jobs::emit::Emitter as _;
use synod::jobs::error::{JobError as _, PanickedRecord as _, is_lack as _};
use synod::jobs::framing::{Framing as _, InputFormat as _, LongRecords as _, pair_into as _};
use synod::jobs::given_up::{GivenUp as _, MAX_NAMED as _, may_go_on as _, warning as _};
use synod::jobs::hash::partition_of as _;
use synod::jobs::input::codec::{Codec as _, codec_of as _};
use synod::jobs::input::{
    InputFile as _, InputStore as _, check_name as _, local_path as _, scheme_of as _, unfold as _,
};
use synod::jobs::job::Job as _;
use synod::jobs::jobs::{Jobs as _, PlannedJob as _};
use synod::jobs::local::{JobSummary as _, LocalOptions as _, run_local as _, run_local_with as _};
use synod::jobs::map_input::{InputRange as _, MapInput as _};
use synod::jobs::map_task::{
    EMPTY_PACKED as _, MapContext as _, MapOutput as _, MapRuns as _, Skips as _,
    run_map_only_task as _, run_map_task as _, run_map_task_to_file as _,
};
use synod::jobs::outlook::{Outlook as _, Pace as _};
use synod::jobs::output_store::{OutputStore as _, Publication as _, are_nested as _};
use synod::jobs::pipeline::{Pipeline as _, Stage as _};
use synod::jobs::plan::{JobPlan as _, Split as _, plan as _};
use synod::jobs::priority::{NoPriority as _, Priority as _};
use synod::jobs::progress::{Phase as _, Progress as _, Snapshot as _};
use synod::jobs::quarantine::LeftOut as _;
use synod::jobs::reader::{CHUNK_BYTES as _, Lines as _, SplitReader as _};
use synod::jobs::record::{Block as _, Record as _, Records as _};
use synod::jobs::reduce_input::{KeyValue as _, ReduceInput as _, Values as _};
use synod::jobs::reduce_task::{ReduceContext as _, ReduceOutput as _, run_reduce_task as _};
use synod::jobs::run::file::{
    FileSource as _, SectionFile as _, SectionSource as _, is_run_file as _, open_section as _,
    open_section_file as _, read_index as _,
};
use synod::jobs::run::memory::{MemoryRun as _, MemorySource as _};
use synod::jobs::run::store::{
    DiskRun as _, Grant as _, MemoryBudget as _, Run as _, RunStore as _,
};
use synod::jobs::run::writer::{RunIndex as _, RunWriter as _, Section as _};
use synod::jobs::run::{BLOCK_BYTES as _, RunSource as _};
use synod::jobs::side_files::SideFile as _;
use synod::jobs::sink::Sink as _;
use synod::jobs::size::{LEAST_MEMORY_BYTES as _, parse as _, parse_memory as _};
use synod::jobs::spec::{
    BYTES_PER_REDUCE as _, DEFAULT_MAX_RECORD_BYTES as _, DEFAULT_MEMORY_BYTES as _,
    DEFAULT_SPLIT_BYTES as _, JobSpec as _, LARGEST_MAX_RECORD_BYTES as _, MAX_REDUCES as _,
    MIN_AUTO_SPLIT_BYTES as _,
};
use synod::jobs::split_size::SplitBounds as _;
use synod::jobs::stores::Stores as _;
use synod::jobs::streaming::aggregate::{Aggregator as _, Distinct as _};
use synod::jobs::streaming::arguments::lint::lint as _;
use synod::jobs::streaming::arguments::lint::scripts::{
    Beside as _, LOOKED_AT_BYTES as _, Look as _, Place as _, Shipped as _, lint_script as _,
};
use synod::jobs::streaming::arguments::notices::notices as _;
use synod::jobs::streaming::arguments::options::{
    Arity as _, OPTIONS as _, OptionInfo as _, OptionKind as _, find as _,
};
use synod::jobs::streaming::arguments::submission::{
    Outside as _, Submission as _, split_paths as _,
};
use synod::jobs::streaming::arguments::usage::text as _;
use synod::jobs::streaming::arguments::{
    Arguments as _, BadArguments as _, Help as _, without as _,
};
use synod::jobs::streaming::child::archive::{
    Limits as _, RATIO_FROM_BYTES as _, make_writable as _, unpack as _,
};
use synod::jobs::streaming::child::end::{Group as _, code_of as _, timespec as _};
use synod::jobs::streaming::child::folder::{AttemptFolder as _, JobFolder as _, is_readable as _};
use synod::jobs::streaming::child::launch::{
    Launch as _, LaunchError as _, PIPE_BYTES as _, WIDE_PIPE_BYTES as _, widen as _,
};
use synod::jobs::streaming::child::pump::{Command as _, Fed as _, Outcome as _, TakePair as _};
use synod::jobs::streaming::child::{Command as _, Fed as _, Outcome as _};
use synod::jobs::streaming::classes::{
    ComparatorClass as _, InputClass as _, OutputClass as _, PartitionerClass as _, Processor as _,
};
use synod::jobs::streaming::command::{decode as _, encode as _, split as _};
use synod::jobs::streaming::environment::{
    ALWAYS_INHERITED as _, Identity as _, Place as _, UNNAMED_JOB as _, build as _,
    of_options as _, safe_name as _, variables_of as _,
};
use synod::jobs::streaming::files::{JobFile as _, open_text as _};
use synod::jobs::streaming::java_text::{
    compare as _, decode as _, double as _, float as _, parse_double as _, parse_long as _,
};
use synod::jobs::streaming::key_fields::{KeyFields as _, KeySpec as _};
use synod::jobs::streaming::locations::{
    HDFS_ROOT as _, HDFS_ROOT_VARIABLE as _, Locations as _, file_uri as _, scheme_of as _,
};
use synod::jobs::streaming::order::SortKeys as _;
use synod::jobs::streaming::partition::{by_bytes as _, by_fields as _, by_number as _};
use synod::jobs::streaming::properties::Properties as _;
use synod::jobs::streaming::properties::aliases::{old_names as _, present_name as _};
use synod::jobs::streaming::properties::conf_file::ConfFiles as _;
use synod::jobs::streaming::properties::known::{
    Use as _, not_interpreted as _, use_of as _, without_effect as _,
};
use synod::jobs::streaming::report::{CountersOf as _, MAX_STATUS_CHARS as _, Reports as _};
use synod::jobs::streaming::settings::{
    AGGREGATE_CLASS as _, CMDENV_PREFIX as _, COMPATIBLE as _, FILES_IN_PLACE as _, INHERITED as _,
    LONG_RECORDS as _, Marks as _, OWN_PREFIX as _, Pipes as _, SKIP_LIMIT as _, Settings as _,
    Skipping as _, UNREAD_INPUT_IS_FAILURE as _, Worker as _,
};
use synod::jobs::streaming::wire::output::{LineWriter as _, text as _};
use synod::jobs::streaming::wire::reader::{BadOutput as _, PairReader as _};
use synod::jobs::streaming::wire::typed_bytes::{
    NotTyped as _, is_marker as _, length as _, text as _,
};
use synod::jobs::streaming::wire::writer::PairWriter as _;
use synod::jobs::streaming::wire::{
    Kind as _, Kinds as _, Wire as _, key_number as _, number_key as _,
};
use synod::jobs::streaming::{HADOOP_BUFFER_BYTES as _, Streaming as _};
use synod::jobs::task::{
    Attempts as _, MAX_ATTEMPTS as _, NoLog as _, TaskContext as _, TaskKind as _, TaskLog as _,
};
use synod::jobs::{
    Attempts as _, BUILT_IN as _, Block as _, Counters as _, Emitter as _, Framing as _,
    InputFormat as _, InputRange as _, Job as _, JobError as _, JobInfo as _, JobOption as _,
    JobPlan as _, JobSpec as _, JobSummary as _, JobVisitor as _, Jobs as _, LocalOptions as _,
    LongRecords as _, MapInput as _, NamedJob as _, NoLog as _, Options as _, Outlook as _,
    OutputStore as _, Pace as _, PairSink as _, Phase as _, PlannedJob as _, Priority as _,
    Progress as _, Publication as _, Record as _, ReduceInput as _, RunSource as _, Sink as _,
    Snapshot as _, Stores as _, TaskContext as _, TaskKind as _, TaskLog as _, Values as _,
    only_pass as _, plan as _, run_built_in as _, run_built_in_with as _, run_local as _,
    run_local_with as _, run_passes as _, with_job as _,
};
use synod::kv::{
    Command as _, CommandResult as _, Compare as _, CompareResult as _, CompareTarget as _,
    DeleteRangeRequest as _, Event as _, EventKind as _, FIRST_REVISION as _, FORMAT_VERSION as _,
    HashWalk as _, HistoryPage as _, KeyRange as _, KeyValue as _, Kv as _, KvHash as _,
    KvSizes as _, Lease as _, OpenError as _, PutRequest as _, RangeRequest as _, RangeResult as _,
    Refusal as _, SortOrder as _, SortTarget as _, TxnOp as _, TxnOpResult as _, TxnRequest as _,
    TxnResult as _, WINDOW_BYTES as _, validate as _, validate_range as _, validate_txn as _,
};
use synod::server::{
    Cancelling as _, DEFAULT_CLUSTER_TOKEN as _, FolderError as _, InitialState as _,
    JobsOptions as _, JoinError as _, Listeners as _, OptionsError as _, ReadyInfo as _,
    Server as _, ServerError as _, ServerOptions as _, SubmitError as _, WorkerOptions as _,
    WorkerReady as _, cancel_job as _, follow_job as _, local_stores as _, read_job as _,
    read_jobs as _, retry_job as _, retry_job_with as _, run as _, run_worker as _,
    stores_of_job as _, submit as _, submit_job as _, submit_job_with as _, submit_with as _,
    wait_for_job as _,
};
use synod::{LeaseId as _, NodeId as _, Revision as _, Term as _, kv as _};
