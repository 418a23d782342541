//! The CPU time and the number of each kind of thread, which are read from the kernel for each
//! scrape.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;
use synod_base::thread_times::{KindUsage, ThreadTimes};

#[derive(Debug)]
pub(super) struct ThreadMetrics {
    times: ThreadTimes,
    started_at: Instant,
    /// A run of failures is logged once.
    is_failing: AtomicBool,
}

impl ThreadMetrics {
    pub(super) fn new(times: ThreadTimes) -> Self {
        ThreadMetrics { times, started_at: Instant::now(), is_failing: AtomicBool::new(false) }
    }
}

impl Collector for ThreadMetrics {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let (usage, uptime) = (self.times.read(), self.started_at.elapsed());
        let was_failing = self.is_failing.swap(usage.is_err(), Ordering::Relaxed);
        let help = "Time since the node started, by a clock that never steps, in seconds.";
        out.encode_descriptor("synod_uptime_seconds", help, None, Gauge)?
            .encode_gauge(&uptime.as_secs_f64())?;
        let help =
            "1 if the system reports the CPU time of threads; otherwise their metrics are absent.";
        out.encode_descriptor("synod_threads_measured", help, None, Gauge)?
            .encode_gauge(&i64::from(usage.is_ok()))?;
        match usage {
            Ok(all) => encode_usage(&all, &mut out),
            Err(error) => {
                if !was_failing {
                    tracing::info!("cannot read the CPU time of threads from /proc: {error}");
                }
                Ok(())
            }
        }
    }
}

fn encode_usage(all: &[KindUsage], out: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let seconds = |cpu: Duration| ConstCounter::new(cpu.as_secs_f64());
    let help = "Number of threads of each kind.";
    let mut family = out.encode_descriptor("synod_threads", help, None, Gauge)?;
    for usage in all {
        let count = usage.thread_count as i64;
        family.encode_family(&[("kind", usage.kind.name())])?.encode_gauge(&count)?;
    }
    let help = "CPU time of each kind of thread, including threads that have ended, in seconds.";
    let mut family = out.encode_descriptor("synod_threads_cpu_seconds", help, None, Counter)?;
    for usage in all {
        seconds(usage.cpu).encode(family.encode_family(&[("kind", usage.kind.name())])?)?;
    }
    let help = "CPU time of each running thread, in seconds.";
    let mut family = out.encode_descriptor("synod_thread_cpu_seconds", help, None, Counter)?;
    for usage in all {
        for (number, cpu) in &usage.threads {
            let number = number.to_string();
            let labels = [("kind", usage.kind.name()), ("thread", number.as_str())];
            seconds(*cpu).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}
