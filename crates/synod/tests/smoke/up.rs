//! One node that `synod up` started, with every protocol on a free port.

use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::synod;
use tempfile::TempDir;

pub struct Up {
    process: Process,
    _ports: Ports,
    _folder: TempDir,
}

impl Up {
    pub fn start() -> Up {
        let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(2));
        let mut command = synod(&["up", "--client-port", &ports.number(0).to_string()]);
        for protocol in ["redis", "kafka", "mysql", "s3", "consul", "dns"] {
            command.arg(format!("--{protocol}-port=0"));
        }
        let process = Process::start("up", command.current_dir(folder.path()), folder.path());
        Up { process, _ports: ports, _folder: folder }
    }

    /// Waits for the line `LABEL at ADDRESS`, which the node prints when it is ready.
    pub fn address(&mut self, label: &str) -> String {
        let find = |output: &str| {
            let (_, rest) = output.split_once(&format!("{label} at "))?;
            Some(rest.split_once('\n')?.0.to_owned())
        };
        find(&self.process.wait_for_output(|output| find(output).is_some())).unwrap()
    }
}
