//! The table of Hadoop properties: current name, deprecated names, level of support and default.
//!
//! Scripts in use set either name. A property is stored under its present one only; a command sees all of
//! them in its environment. The old names are those that Hadoop 3 itself registers for jobs (those of its
//! daemons are left out), and some on which Hadoop's documentation and its code do not agree: its streaming
//! guide prints `mapreduce.task.is.map` and `stream.num.reduce.output.fields`, where its code asks for the
//! present names, and its code `aggregate.max.num.unique.values`, where its documents print the other.

#[doc(hidden)]
pub use crate::deprecated::streaming_properties_table::*;

/// How far Synod supports a property.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// It changes what the job does.
    Heeded,
    /// It is recognized but needs no action: Synod does the equivalent anyway, or it concerns a part of
    /// Hadoop that does not exist here, such as queues, Java heaps or daemons.
    WithoutEffect,
    /// Only the command's environment has it.
    Unknown,
}

/// A row of the table.
struct Property {
    /// Its present name. One that ends with a dot or a dash stands for all that begin with it.
    name: &'static str,
    /// Its old names, with blanks between them.
    old: &'static str,
    is: Support,
    /// The default that Hadoop exports to commands, if it also holds in Synod.
    default: Option<&'static str>,
}

const fn supported(name: &'static str, old: &'static str) -> Property {
    Property { name, old, is: Support::Heeded, default: None }
}

const fn without_effect(name: &'static str, old: &'static str) -> Property {
    Property { name, old, is: Support::WithoutEffect, default: None }
}

const fn exported(name: &'static str, old: &'static str) -> Property {
    Property { name, old, is: Support::Unknown, default: None }
}

impl Property {
    const fn by_default(self, default: &'static str) -> Property {
        Property { default: Some(default), ..self }
    }

    fn old_names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.old.split_ascii_whitespace()
    }

    fn covers(&self, name: &str) -> bool {
        let is_family = self.name.ends_with(['.', '-']);
        name == self.name || is_family && name.starts_with(self.name)
    }
}

/// Ascending by present names.
const TABLE: &[Property] = &[
    without_effect("dfs.", ""),
    without_effect("fs.default.name", ""),
    without_effect("fs.defaultFS", ""),
    without_effect("hadoop.", ""),
    without_effect("io.file.buffer.size", ""),
    without_effect("ipc.", ""),
    without_effect("mapred.child.java.opts", ""),
    supported("mapred.input.format.class", "")
        .by_default("org.apache.hadoop.mapred.TextInputFormat"),
    without_effect("mapred.mapper.class", ""),
    without_effect("mapred.mapper.new-api", ""),
    supported("mapred.output.format.class", "")
        .by_default("org.apache.hadoop.mapred.TextOutputFormat"),
    supported("mapred.partitioner.class", ""),
    supported("mapred.reducer.class", ""),
    without_effect("mapred.reducer.new-api", ""),
    supported("mapreduce.aggregate.max.num.unique.values", "aggregate.max.num.unique.values"),
    without_effect("mapreduce.client.", ""),
    without_effect(
        "mapreduce.client.completion.pollinterval",
        "jobclient.completion.poll.interval",
    ),
    without_effect(
        "mapreduce.client.genericoptionsparser.used",
        "mapred.used.genericoptionsparser",
    ),
    without_effect("mapreduce.client.output.filter", "jobclient.output.filter"),
    without_effect(
        "mapreduce.client.progressmonitor.pollinterval",
        "jobclient.progress.monitor.poll.interval",
    ),
    without_effect("mapreduce.client.submit.file.replication", "mapred.submit.replication"),
    without_effect("mapreduce.cluster.local.dir", "mapred.local.dir"),
    exported("mapreduce.cluster.temp.dir", "mapred.temp.dir"),
    exported("mapreduce.fieldsel.data.field.separator", "mapred.data.field.separator"),
    exported(
        "mapreduce.fieldsel.map.output.key.value.fields.spec",
        "map.output.key.value.fields.spec",
    ),
    exported(
        "mapreduce.fieldsel.reduce.output.key.value.fields.spec",
        "reduce.output.key.value.fields.spec",
    ),
    without_effect("mapreduce.fileoutputcommitter.marksuccessfuljobs", ""),
    without_effect("mapreduce.framework.name", "").by_default("local"),
    supported("mapreduce.input.fileinputformat.input.dir.recursive", "mapred.input.dir.recursive"),
    supported("mapreduce.input.fileinputformat.inputdir", "mapred.input.dir"),
    supported("mapreduce.input.fileinputformat.split.maxsize", "mapred.max.split.size"),
    supported("mapreduce.input.fileinputformat.split.minsize", "mapred.min.split.size")
        .by_default("0"),
    exported(
        "mapreduce.input.fileinputformat.split.minsize.per.node",
        "mapred.min.split.size.per.node",
    ),
    exported(
        "mapreduce.input.fileinputformat.split.minsize.per.rack",
        "mapred.min.split.size.per.rack",
    ),
    supported(
        "mapreduce.input.keyvaluelinerecordreader.key.value.separator",
        "key.value.separator.in.input.line",
    ),
    supported(
        "mapreduce.input.lineinputformat.linespermap",
        "mapred.line.input.format.linespermap",
    )
    .by_default("1"),
    supported(
        "mapreduce.input.linerecordreader.line.maxlength",
        "mapred.linerecordreader.maxlength",
    ),
    exported("mapreduce.input.multipleinputs.dir.formats", "mapred.input.dir.formats"),
    exported("mapreduce.input.multipleinputs.dir.mappers", "mapred.input.dir.mappers"),
    exported("mapreduce.input.pathFilter.class", "mapred.input.pathFilter.class"),
    exported("mapreduce.input.sequencefileinputfilter.class", "sequencefile.filter.class"),
    exported("mapreduce.input.sequencefileinputfilter.frequency", "sequencefile.filter.frequency"),
    exported("mapreduce.input.sequencefileinputfilter.regex", "sequencefile.filter.regex"),
    without_effect("mapreduce.job.acl-", ""),
    supported("mapreduce.job.cache.archives", "mapred.cache.archives"),
    supported("mapreduce.job.cache.files", "mapred.cache.files"),
    exported("mapreduce.job.cache.local.archives", "mapred.cache.localArchives"),
    exported("mapreduce.job.cache.local.files", "mapred.cache.localFiles"),
    exported("mapreduce.job.classpath.archives", "mapred.job.classpath.archives"),
    exported("mapreduce.job.classpath.files", "mapred.job.classpath.files"),
    exported("mapreduce.job.combine.class", "mapreduce.combine.class"),
    without_effect("mapreduce.job.counters.", ""),
    without_effect("mapreduce.job.end-notification.", ""),
    without_effect("mapreduce.job.end-notification.retry.attempts", "job.end.retry.attempts"),
    without_effect("mapreduce.job.end-notification.retry.interval", "job.end.retry.interval"),
    without_effect("mapreduce.job.end-notification.url", "job.end.notification.url"),
    supported("mapreduce.job.id", "mapred.job.id"),
    exported("mapreduce.job.inputformat.class", "mapreduce.inputformat.class"),
    exported("mapreduce.job.jar", "mapred.jar"),
    without_effect("mapreduce.job.jvm.numtasks", "mapred.job.reuse.jvm.num.tasks"),
    exported("mapreduce.job.local.dir", "job.local.dir"),
    exported("mapreduce.job.map.class", "mapreduce.map.class"),
    supported("mapreduce.job.maps", "mapred.map.tasks"),
    without_effect("mapreduce.job.maxtaskfailures.per.tracker", "mapred.max.tracker.failures"),
    supported("mapreduce.job.name", "mapred.job.name").by_default("streamjob"),
    exported("mapreduce.job.output.group.comparator.class", "mapred.output.value.groupfn.class"),
    without_effect("mapreduce.job.output.key.class", "mapred.output.key.class"),
    supported("mapreduce.job.output.key.comparator.class", "mapred.output.key.comparator.class"),
    without_effect("mapreduce.job.output.value.class", "mapred.output.value.class"),
    exported("mapreduce.job.outputformat.class", "mapreduce.outputformat.class"),
    supported("mapreduce.job.partitioner.class", "mapreduce.partitioner.class"),
    supported("mapreduce.job.priority", "mapred.job.priority"),
    without_effect("mapreduce.job.queuename", "mapred.job.queue.name").by_default("default"),
    exported("mapreduce.job.reduce.class", "mapreduce.reduce.class"),
    without_effect(
        "mapreduce.job.reduce.slowstart.completedmaps",
        "mapred.reduce.slowstart.completed.maps",
    ),
    supported("mapreduce.job.reduces", "mapred.reduce.tasks"),
    exported("mapreduce.job.skip.outdir", "mapred.skip.out.dir"),
    supported("mapreduce.job.skiprecords", "mapred.skip.on").by_default("false"),
    without_effect("mapreduce.job.speculative.", ""),
    without_effect(
        "mapreduce.job.speculative.slowtaskthreshold",
        "mapred.speculative.execution.slowTaskThreshold",
    ),
    without_effect(
        "mapreduce.job.speculative.speculative-cap-running-tasks",
        "mapred.speculative.execution.speculativeCap",
    ),
    without_effect("mapreduce.job.tags", ""),
    without_effect("mapreduce.job.ubertask.", ""),
    exported("mapreduce.job.user.classpath.first", "mapreduce.user.classpath.first"),
    supported("mapreduce.job.user.name", "user.name"),
    supported("mapreduce.job.working.dir", "mapred.working.dir"),
    exported("mapreduce.jobcontrol.createdir.ifnotexist", "create.empty.dir.if.nonexist"),
    exported("mapreduce.join.expr", "mapred.join.expr"),
    exported("mapreduce.join.keycomparator", "mapred.join.keycomparator"),
    exported("mapreduce.map.combine.minspills", "min.num.spills.for.combine"),
    without_effect("mapreduce.map.cpu.vcores", ""),
    without_effect("mapreduce.map.debug.script", "mapred.map.task.debug.script"),
    supported("mapreduce.map.env", "mapred.map.child.env"),
    supported("mapreduce.map.failures.maxpercent", "mapred.max.map.failures.percent"),
    exported("mapreduce.map.input.file", "map.input.file"),
    exported("mapreduce.map.input.length", "map.input.length"),
    exported("mapreduce.map.input.start", "map.input.start"),
    without_effect("mapreduce.map.java.opts", "mapred.map.child.java.opts"),
    without_effect("mapreduce.map.log.level", "mapred.map.child.log.level"),
    supported("mapreduce.map.maxattempts", "mapred.map.max.attempts"),
    without_effect("mapreduce.map.memory.mb", "mapred.job.map.memory.mb"),
    without_effect("mapreduce.map.output.compress", "mapred.compress.map.output"),
    without_effect("mapreduce.map.output.compress.codec", "mapred.map.output.compression.codec"),
    without_effect("mapreduce.map.output.key.class", "mapred.mapoutput.key.class"),
    supported("mapreduce.map.output.key.field.separator", "map.output.key.field.separator"),
    without_effect("mapreduce.map.output.value.class", "mapred.mapoutput.value.class"),
    supported("mapreduce.map.skip.maxrecords", "mapred.skip.map.max.skip.records").by_default("0"),
    exported("mapreduce.map.skip.proc-count.auto-incr", "mapred.skip.map.auto.incr.proc.count"),
    without_effect("mapreduce.map.sort.spill.percent", "io.sort.spill.percent"),
    supported("mapreduce.map.speculative", "mapred.map.tasks.speculative.execution")
        .by_default("true"),
    exported("mapreduce.mapper.regex", "mapred.mapper.regex"),
    supported("mapreduce.output.fileoutputformat.compress", "mapred.output.compress")
        .by_default("false"),
    supported(
        "mapreduce.output.fileoutputformat.compress.codec",
        "mapred.output.compression.codec",
    ),
    without_effect(
        "mapreduce.output.fileoutputformat.compress.type",
        "mapred.output.compression.type",
    ),
    supported("mapreduce.output.fileoutputformat.outputdir", "mapred.output.dir"),
    exported("mapreduce.output.lazyoutputformat.outputformat", "mapred.lazy.output.format"),
    exported(
        "mapreduce.output.seqbinaryoutputformat.key.class",
        "mapred.seqbinary.output.key.class",
    ),
    exported(
        "mapreduce.output.seqbinaryoutputformat.value.class",
        "mapred.seqbinary.output.value.class",
    ),
    supported("mapreduce.output.textoutputformat.separator", "mapred.textoutputformat.separator"),
    exported(
        "mapreduce.partition.binarypartitioner.left.offset",
        "mapred.binary.partitioner.left.offset",
    ),
    exported(
        "mapreduce.partition.binarypartitioner.right.offset",
        "mapred.binary.partitioner.right.offset",
    ),
    supported("mapreduce.partition.keycomparator.options", "mapred.text.key.comparator.options"),
    supported("mapreduce.partition.keypartitioner.options", "mapred.text.key.partitioner.options"),
    exported("mapreduce.pipes.inputformat", "mapred.pipes.user.inputformat"),
    without_effect("mapreduce.reduce.cpu.vcores", ""),
    without_effect("mapreduce.reduce.debug.script", "mapred.reduce.task.debug.script"),
    supported("mapreduce.reduce.env", "mapred.reduce.child.env"),
    supported("mapreduce.reduce.failures.maxpercent", "mapred.max.reduce.failures.percent"),
    without_effect(
        "mapreduce.reduce.input.buffer.percent",
        "mapred.job.reduce.input.buffer.percent",
    ),
    without_effect("mapreduce.reduce.java.opts", "mapred.reduce.child.java.opts"),
    without_effect("mapreduce.reduce.log.level", "mapred.reduce.child.log.level"),
    exported(
        "mapreduce.reduce.markreset.buffer.percent",
        "mapred.job.reduce.markreset.buffer.percent",
    ),
    supported("mapreduce.reduce.maxattempts", "mapred.reduce.max.attempts"),
    without_effect("mapreduce.reduce.memory.mb", "mapred.job.reduce.memory.mb"),
    exported("mapreduce.reduce.memory.totalbytes", "mapred.job.reduce.total.mem.bytes"),
    without_effect("mapreduce.reduce.merge.inmem.threshold", "mapred.inmem.merge.threshold"),
    without_effect("mapreduce.reduce.shuffle.", ""),
    without_effect("mapreduce.reduce.shuffle.connect.timeout", "mapred.shuffle.connect.timeout"),
    without_effect(
        "mapreduce.reduce.shuffle.input.buffer.percent",
        "mapred.job.shuffle.input.buffer.percent",
    ),
    without_effect("mapreduce.reduce.shuffle.merge.percent", "mapred.job.shuffle.merge.percent"),
    without_effect("mapreduce.reduce.shuffle.parallelcopies", "mapred.reduce.parallel.copies"),
    without_effect("mapreduce.reduce.shuffle.read.timeout", "mapred.shuffle.read.timeout"),
    supported("mapreduce.reduce.skip.maxgroups", "mapred.skip.reduce.max.skip.groups")
        .by_default("0"),
    exported(
        "mapreduce.reduce.skip.proc-count.auto-incr",
        "mapred.skip.reduce.auto.incr.proc.count",
    ),
    supported("mapreduce.reduce.speculative", "mapred.reduce.tasks.speculative.execution")
        .by_default("true"),
    exported("mapreduce.task.attempt.id", "mapred.task.id"),
    exported("mapreduce.task.debugout.lines", "mapred.debug.out.lines"),
    without_effect("mapreduce.task.files.preserve.", ""),
    without_effect("mapreduce.task.files.preserve.failedtasks", "keep.failed.task.files"),
    without_effect("mapreduce.task.files.preserve.filepattern", "keep.task.files.pattern"),
    exported("mapreduce.task.id", "mapred.tip.id"),
    without_effect("mapreduce.task.io.sort.factor", "io.sort.factor"),
    without_effect("mapreduce.task.io.sort.mb", "io.sort.mb"),
    exported("mapreduce.task.ismap", "mapred.task.is.map mapreduce.task.is.map"),
    exported("mapreduce.task.merge.progress.records", "mapred.merge.recordsBeforeProgress"),
    exported("mapreduce.task.output.dir", "mapred.work.output.dir"),
    exported("mapreduce.task.partition", "mapred.task.partition"),
    without_effect("mapreduce.task.profile", "mapred.task.profile"),
    without_effect("mapreduce.task.profile.", ""),
    without_effect("mapreduce.task.profile.maps", "mapred.task.profile.maps"),
    without_effect("mapreduce.task.profile.params", "mapred.task.profile.params"),
    without_effect("mapreduce.task.profile.reduces", "mapred.task.profile.reduces"),
    supported("mapreduce.task.skip.start.attempts", "mapred.skip.attempts.to.start.skipping")
        .by_default("2"),
    supported("mapreduce.task.timeout", "mapred.task.timeout").by_default("600000"),
    without_effect("mapreduce.task.userlog.limit.kb", "mapred.userlog.limit.kb"),
    without_effect("mapreduce.totalorderpartitioner.", ""),
    supported("num.key.fields.for.partition", ""),
    supported("stream.addenvironment", ""),
    supported("stream.combine.streamprocessor", ""),
    without_effect("stream.io.identifier.resolver.class", ""),
    supported("stream.jobconf.truncate.limit", ""),
    supported("stream.joindelay.milli", ""),
    supported("stream.map.input", ""),
    supported("stream.map.input.field.separator", ""),
    supported("stream.map.input.ignoreKey", ""),
    supported("stream.map.output", ""),
    supported("stream.map.output.field.separator", ""),
    supported("stream.map.streamprocessor", ""),
    supported("stream.minRecWrittenToEnableSkip_", ""),
    supported("stream.non.zero.exit.is.failure", ""),
    supported("stream.num.map.output.key.fields", ""),
    supported("stream.num.reduce.output.key.fields", "stream.num.reduce.output.fields"),
    supported("stream.recordreader.begin", ""),
    supported("stream.recordreader.class", ""),
    supported("stream.recordreader.end", ""),
    supported("stream.recordreader.slowmatch", ""),
    supported("stream.reduce.input", ""),
    supported("stream.reduce.input.field.separator", ""),
    supported("stream.reduce.output", ""),
    supported("stream.reduce.output.field.separator", ""),
    supported("stream.reduce.streamprocessor", ""),
    without_effect("stream.shipped.hadoopstreaming", ""),
    supported("stream.stderr.reporter.prefix", ""),
    without_effect("stream.tmpdir", ""),
    supported("synod.", ""),
    supported("textinputformat.record.delimiter", ""),
    without_effect("tmpfiles", ""),
    without_effect("yarn.", ""),
];

/// The present name of a property.
pub fn present_name(name: &str) -> &str {
    let found = TABLE.iter().find(|row| row.old_names().any(|old| old == name));
    found.map_or(name, |row| row.name)
}

/// The old names of a property that has this name at present.
pub fn old_names(present: &str) -> impl Iterator<Item = &'static str> + use<> {
    let found = TABLE.iter().find(|row| row.name == present);
    found.into_iter().flat_map(Property::old_names)
}

/// The level of support for the property with this current name.
pub fn support_of(present: &str) -> Support {
    let exact = TABLE.iter().find(|row| row.name == present);
    let found = exact.or_else(|| TABLE.iter().find(|row| row.covers(present)));
    found.map_or(Support::Unknown, |row| row.is)
}

/// The default values, by current name.
pub(crate) fn defaults() -> impl Iterator<Item = (&'static str, &'static str)> {
    TABLE.iter().filter_map(|row| Some((row.name, row.default?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_stands_once_and_present_ones_ascend() {
        assert!(TABLE.is_sorted_by(|one, next| one.name < next.name));
        let mut names: Vec<&str> =
            TABLE.iter().flat_map(|row| row.old_names().chain([row.name])).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn old_names_lead_to_present_ones() {
        assert_eq!(present_name("mapred.reduce.tasks"), "mapreduce.job.reduces");
        assert_eq!(present_name("mapreduce.job.reduces"), "mapreduce.job.reduces");
        assert_eq!(present_name("my.own"), "my.own");
        let old: Vec<_> = old_names("mapreduce.task.ismap").collect();
        assert_eq!(old, ["mapred.task.is.map", "mapreduce.task.is.map"]);
        assert_eq!(old_names("my.own").count(), 0);
    }

    #[test]
    fn a_family_is_used_like_its_row_unless_a_name_has_one_of_its_own() {
        assert_eq!(support_of("yarn.app.x"), Support::WithoutEffect);
        assert_eq!(support_of("mapreduce.job.reduces"), Support::Heeded);
        assert_eq!(support_of("mapreduce.job.nonsense"), Support::Unknown);
    }
}
