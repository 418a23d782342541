//! Which of a node's files a job can use.

use std::fs;
use std::path::{Path, PathBuf};

use synod_testkit::cluster::Cluster;

use super::teams::Teams;

fn count_words(input: &Path, output: &Path) -> String {
    format!("run wordcount {} --output {}", input.display(), output.display())
}

fn first_file(path: PathBuf) -> Option<PathBuf> {
    if path.is_file() {
        return Some(path);
    }
    fs::read_dir(path).ok()?.find_map(|entry| first_file(entry.ok()?.path()))
}

#[test]
fn a_job_reads_no_key_setting_or_data_of_any_node_on_its_machine() {
    let folder = tempfile::tempdir().unwrap();
    let [config, key, input, output] =
        ["synod.toml", "key.pem", "in", "out"].map(|name| folder.path().join(name));
    fs::write(&config, format!("gateway_upstream_key = '{}'", key.display())).unwrap();
    fs::write(&key, "key").unwrap();
    fs::write(&input, "a b").unwrap();
    let teams = Teams::start(&["--config", config.to_str().unwrap()]);
    let neighbour = Cluster::start(1);
    let entries =
        [&teams.cluster, &neighbour].map(|own| fs::read_dir(own.nodes[0].data()).unwrap());
    let state = entries.into_iter().flatten().filter_map(|entry| first_file(entry.unwrap().path()));
    for path in state.chain([config, key]) {
        let error = teams.run("root", &count_words(&path, &output)).unwrap_err();
        assert!(error.contains("jobs cannot access") || !path.exists(), "{error}");
    }
    teams.run("root", &count_words(&input, &output)).unwrap();
}

#[test]
fn a_confined_job_stays_in_the_listed_directories() {
    let folder = tempfile::tempdir().unwrap();
    let teams = Teams::start(&["--job-directories", folder.path().to_str().unwrap()]);
    let [inside, outside] = [folder.path(), teams.cluster.folder()];
    for place in [inside, outside] {
        fs::write(place.join("in"), "a b").unwrap();
    }
    std::os::unix::fs::symlink(outside, inside.join("link")).unwrap();
    let line = |from: &Path, to: &Path| count_words(&from.join("in"), &to.join("out"));
    let staged = format!(
        "{} --staging {}",
        count_words(&inside.join("in"), Path::new("kv://out/")),
        outside.display()
    );
    for line in
        [line(outside, inside), line(inside, outside), line(&inside.join("link"), inside), staged]
    {
        teams.assert_refused("root", &line, "--job-directories");
    }
    teams.run("root", &line(inside, inside)).unwrap();
}
