//! One job in Synod and in DuckDB, a run at a time, for the report.

use std::fs::File;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, anyhow, ensure};

use super::JobOptions;
use super::cores::{self, CORES, CpuAffinity};
use super::measure::{self, Program};
use super::peers::{DUCKDB, Engine, Python};
use super::workloads::{Name, SYNCED, WorkloadBuilder};
use crate::work_dir::WorkDir;

pub struct BesideDuckDb {
    synod: Program,
    duckdb: Program,
    _affinity: CpuAffinity,
}

impl BesideDuckDb {
    /// Runs both once, which reads the input into the page cache. Fails if their answers differ.
    pub fn prepare(name: Name, input_mb: u64, synod: &Path, work: &WorkDir) -> Result<Self> {
        let (python, engines) = (crate::peers::python(), vec![Engine::DuckDb]);
        let options = &JobOptions { input_mb, runs: 0, works: vec![name], python, engines };
        let python = &Python::look(&options.python, &options.engines)?;
        let _affinity = cores::hold(CORES).map_err(|why| anyhow!(why))?;
        let builder = WorkloadBuilder { options, synod, work, python, held: true };
        let mut job = builder.make(name)?.map_err(|why| anyhow!(why))?;
        job.programs.retain(|program| [SYNCED, DUCKDB].contains(&program.name));
        let failed = measure::in_turns(&job.key(), &job.programs, job.form, 0, work)?.failed;
        ensure!(failed.is_empty(), "{failed:?}");
        let [synod, duckdb] = <[Program; 2]>::try_from(job.programs)
            .map_err(|_| anyhow!("{name:?} is not compared with DuckDB"))?;
        Ok(BesideDuckDb { synod, duckdb, _affinity })
    }

    /// On its defaults, Synod syncs its output.
    pub fn synod_seconds(&self, work: &WorkDir) -> Result<f64> {
        Ok(measure::once(&self.synod, work)?.0.seconds)
    }

    pub fn duckdb_seconds(&self, work: &WorkDir) -> Result<f64> {
        Ok(measure::once(&self.duckdb, work)?.0.seconds)
    }

    /// Includes a sync of the output, which DuckDB leaves to the kernel.
    pub fn synced_duckdb_seconds(&self, work: &WorkDir) -> Result<f64> {
        let (usage, output) = measure::once(&self.duckdb, work)?;
        let started_at = Instant::now();
        File::open(output)?.sync_all()?;
        Ok(usage.seconds + started_at.elapsed().as_secs_f64())
    }
}
