//! Topics as the input of jobs.

use std::io::Read;

use serde_json::Value;
use synod::jobs::input::InputFile;
use synod::jobs::{InputFormat, Progress};
use synod::server::local_stores;
use synod::topics::kafka::messages::*;
use synod_testkit::{TIMEOUT, wait_for};

use super::{Fixture, PLACES, assert_contains, record};

impl Fixture {
    fn plan(&self, url: &str) -> Vec<InputFile> {
        let stores = local_stores(&self.cluster.clients());
        stores.expand(&[url.into()], &InputFormat::default(), &Progress::new()).unwrap()
    }

    /// The letters that an attempt reads.
    fn attempt(&self, split: &InputFile) -> Result<String, String> {
        let (stores, mut bytes) = (local_stores(&self.cluster.clients()), Vec::new());
        let opened = stores.of(&split.path).unwrap().open(split, 0..split.bytes);
        let read = opened.map_err(|error| error.to_string())?.read_to_end(&mut bytes);
        read.map_err(|error| error.to_string())?;
        Ok(bytes.into_iter().filter(u8::is_ascii_alphabetic).map(char::from).collect())
    }
}

#[test]
fn jobs_report_their_offsets_and_can_continue_from_them() {
    let f = Fixture::start(3, &[]);
    for (n, place) in PLACES.into_iter().enumerate() {
        let topic = format!("in{n}");
        f.run(&format!("topics create {topic} --partitions 3"));
        f.run(&format!("topics produce {topic} a b a c a --partition 1"));
        f.wait(f.transaction(&topic, "aborted").abort());
        let open = f.transaction(&topic, "late");
        let job = format!("run wordcount --output topic://out{n} {place} topic://{topic}");
        let done = f.run(&format!("{job} --records-per-split 2 --reduces 1 --json"));
        let done: Value = serde_json::from_str(&done).unwrap();
        assert_eq!(done["topics"][0], format!("topic://{topic}?from=0:0+1:0+2:0&to=0:2+1:5+2:0"));
        assert_eq!(done["splits"], 4);
        f.wait(open.commit());
        assert_contains(&f.run(&format!("{job}?from=0:2+1:5+2:0")), "&to=0:4+1:5+2:0\n");
        f.run(&format!("{job}?from=0:4+1:5+2:0"));
        f.run(&format!("{job}?from=3&to=1:4"));
        assert_eq!(f.consume(&format!("out{n}")), "a=3 b=1 c=1 late=1 c=1");
        for (rest, code, expected) in [
            ("-missing", 1, "not found"),
            ("?to=1:6", 1, "end at offset 5"),
            ("?from=3:0", 1, "no partition 3"),
            ("?from=2&to=1:1", 1, "greater"),
            ("?from=-1", 2, "expected an offset"),
            ("?limit=1", 2, "the parameters are"),
            ("/0", 2, "name consists of"),
            (" --compress gz", 2, "cannot be compressed"),
        ] {
            f.refuses(&format!("{job}{rest}"), code, expected);
        }
    }
}

#[test]
fn streaming_jobs_copy_records_with_and_without_keys() {
    let f = Fixture::start(1, &[]);
    f.run("topics produce in k=1 =2 k=3 --key-separator =");
    for place in PLACES.map(|place| place.replace("--", "-")) {
        let job =
            format!("-input topic://in -output topic://out -mapper cat -reducer NONE {place}");
        assert_contains(&f.run(&format!("streaming {job} -json")), "topic://in?from=0:0&to=0:3");
        f.run(&format!("streaming -D stream.map.input.ignoreKey=true {job}"));
    }
    assert_eq!(f.consume("out"), ["k=1 =2 k=3 =1 =2 =3"; 2].join(" "));
}

#[test]
fn a_large_partition_is_split_by_size() {
    let f = Fixture::start(1, &[]);
    f.run("topics create t");
    let mut producer = f.wait(f.client.producer("t"));
    (0..200).for_each(|_| f.wait(producer.send(record(&format!("x{:65535}", "")))));
    f.wait(producer.flush());
    let read = Vec::from_iter(f.plan("topic://t").iter().map(|split| f.attempt(split).unwrap()));
    assert_eq!((read.len(), read.concat().len()), (2, 200));
}

#[test]
fn an_attempt_reads_the_planned_records_or_fails() {
    let f = Fixture::start(1, &[]);
    f.run("topics produce t a b");
    let split = &f.plan("topic://t")[0];
    f.run("topics produce t c");
    assert_eq!(f.attempt(split).unwrap(), "ab");

    let topics = ByTopic::one("t", DeleteRecordsPartition { index: 0, offset: 1 });
    f.wait(f.client.call(&DeleteRecordsRequest { topics, timeout_ms: 9_000 }));
    assert_contains(&f.attempt(split).unwrap_err(), "has no offset 0");
    f.refuses("run sort topic://t?from=0 --output DIR/out", 1, "before offset 1 were deleted");
    assert_eq!(f.attempt(&f.plan("topic://t")[0]).unwrap(), "bc");

    f.run("topics delete t");
    f.run("topics produce t x y");
    assert_contains(&f.attempt(split).unwrap_err(), "was replaced");
}

#[test]
fn compaction_is_an_error_only_after_planning() {
    let f = Fixture::start(1, &[]);
    let set_policy = |policy| {
        let configs =
            [("cleanup.policy", policy), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
        let config = |(name, value): (&str, &str)| ConfigValue {
            name: name.into(),
            value: Some(value.into()),
        };
        let (name, configs) = ("t".into(), configs.map(config).into());
        let resources = vec![AlterConfigsResource { name, configs, ..Default::default() }];
        let response =
            f.wait(f.client.call(&AlterConfigsRequest { resources, validate_only: false }));
        response.resources[0].error.into_result().unwrap();
    };
    f.run("topics produce t a=x b=x c=x --key-separator =");
    let uncounted = &f.plan("topic://t")[0];
    set_policy("compact");
    let counted = &f.plan("topic://t")[0];
    assert_eq!(f.attempt(counted).unwrap(), "axbxcx");
    let error = wait_for("compaction", TIMEOUT, || {
        f.run("topics produce t -k b y");
        f.attempt(counted).err()
    });
    assert_contains(&error, "since the job was planned");
    assert_contains(&f.attempt(uncounted).unwrap_err(), "compacted=true");
    assert_eq!(f.consume("t --count 3"), "a=x c=x b=y");
    assert_eq!(f.attempt(&f.plan("topic://t?to=3")[0]).unwrap(), "axcx");
    set_policy("delete");
    assert_eq!(f.attempt(&f.plan("topic://t?to=3&compacted=true")[0]).unwrap(), "axcx");
}
