//! Sensor readings go from a topic through a job into a table that holds the peak of each sensor.
//!
//!     cargo run --example sensor_readings

use std::time::Duration;

use synod::client::{Remote, RemoteOptions};
use synod::jobs::{
    self, Emitter, Job, JobSpec, LocalOptions, NoLog, Progress, Sink, Values, run_local_with,
};
use synod::server::{Server, ServerOptions, local_stores};
use synod::tables::{Router, Scheme, Splitting, Tables, Txn};
use synod::topics::{Record, TopicClient, TopicSettings};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SENSORS: [(&str, f64); 3] = [("attic", 24.0), ("cellar", 11.0), ("freezer", -21.0)];

struct Peak;

impl Job for Peak {
    fn map(&self, reading: jobs::Record<'_>, out: &mut Emitter<'_, Self>) {
        out.emit(reading.key, reading.bytes);
    }

    /// A line `KEY TAB VALUE` becomes one record of the output topic.
    fn reduce(&self, sensor: &[u8], readings: &mut Values<'_, Self>, out: &mut Sink) {
        let (mut peak, mut count) = (f64::MIN, 0);
        while let Some((_, reading)) = readings.next_pair() {
            if let Ok(degrees) = String::from_utf8_lossy(reading).parse() {
                (peak, count) = (peak.max(degrees), count + 1);
            }
        }
        out.bytes(sensor);
        out.bytes(format!("\t{peak:.1} °C in {count} readings").as_bytes());
        out.end_record();
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    assert!(server.wait_ready(Duration::from_secs(60)));
    let endpoints = [server.info().client_addresses[0].to_string()];
    let topics = TopicClient::new(Remote::new(&endpoints, RemoteOptions::default())?);
    let tables = Router::new(server.node().clone());

    // Any Kafka client could send these.
    let settings = TopicSettings { partitions: Some(4), ..TopicSettings::default() };
    topics.create_topic("readings", settings).await?;
    let mut producer = topics.producer("readings").await?;
    for minute in 0..1440 {
        for (sensor, lowest) in SENSORS {
            let degrees = lowest + f64::from(minute % 36) / 10.0;
            let (key, value) = (Some(sensor.into()), Some(degrees.to_string().into()));
            producer.send(Record { key, value, ..Record::default() }).await?;
        }
    }
    producer.flush().await?;

    let job = tokio::task::spawn_blocking(move || {
        let spec = JobSpec::new("peak", ["topic://readings"], "topic://peaks");
        let stores = &local_stores(&endpoints);
        let options = LocalOptions { stores, log: &NoLog, only_maps: None };
        run_local_with(&spec, &Peak, &Progress::new(), &options)
    });
    job.await??;

    // Each record replaces a row, so this step can be repeated after a crash.
    tables.create_table("peaks", Scheme::Range(Splitting::default())).await?;
    let mut reader = topics.reader("peaks", 0, topics.offset_range("peaks", 0).await?);
    while let Some(records) = reader.next_batch().await? {
        for (sensor, peak) in records.into_iter().filter_map(|one| one.key.zip(one.value)) {
            tables.transact("peaks", Txn::default().put(str::from_utf8(&sensor)?, peak)).await?;
        }
    }

    for (sensor, _) in SENSORS {
        let row = tables.get_row("peaks", sensor).await?.ok_or("no such sensor")?;
        println!("{sensor}: {}", str::from_utf8(&row)?);
    }
    Ok(server.stop()?)
}
