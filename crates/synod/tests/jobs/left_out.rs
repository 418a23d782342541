//! Lines that a built-in job leaves out: wherever people look for what it has done, they are told.

use std::fs;
use std::path::Path;

use serde_json::Value;
use synod_testkit::cluster::Cluster;
use synod_testkit::{http, succeed, synod};

/// Of six lines the first is a header, and two others are no points.
const POINTS: &str = "x,y\n1,1\n1,3\n9,8\n9,\nn/a,7\n";
const WARNING: &str = "3 of 6 lines do not match the format that the job expects and were skipped";

#[test]
fn the_summary_the_manifest_and_the_pages_tell_of_lines_that_were_left_out() {
    let cluster = Cluster::start(1);
    let client = cluster.nodes[0].client();
    let path = |name: &str| cluster.folder().join(name).to_str().unwrap().to_owned();
    fs::write(path("points.csv"), POINTS).unwrap();
    let marker = |output: &str| fs::read_to_string(Path::new(output).join("_SUCCESS")).unwrap();
    let job = ["run", "k-means", &path("points.csv"), "--set", "k=2", "--no-sync", "--output"];
    for (name, more) in [("here", &[][..]), ("there", &["--endpoints", &client])] {
        let output = path(name);
        let printed = succeed(&[&job[..], &[&output], more].concat());
        assert!(printed.contains(&format!("  warning   {WARNING}")), "{printed}");
        assert!(printed.contains("3 malformed_lines"), "{printed}");
        assert!(marker(&output).contains("\"malformed_lines\": 3"), "{}", marker(&output));

        // Who does not read the summary is told on stderr.
        let output = path(&format!("{name}-quiet"));
        let quiet = synod(&[&job[..], &[&output, "--quiet"], more].concat()).output().unwrap();
        let stderr = String::from_utf8(quiet.stderr).unwrap();
        assert_eq!(stderr, format!("synod: warning: {WARNING}\n"));

        let output = path(&format!("{name}-json"));
        let done = succeed(&[&job[..], &[&output, "--json"], more].concat());
        let done: Value = serde_json::from_str(&done).unwrap();
        assert_eq!(done["warnings"], serde_json::json!([WARNING]));
        let Some(id) = done["id"].as_str() else { continue };
        let shown = succeed(&["jobs", "show", id, "--endpoints", &client]);
        assert!(shown.contains(WARNING), "{shown}");
        for page in [format!("/jobs/{id}"), format!("/jobs/api/v1/jobs/{id}")] {
            let (_, page) = http::get(&client, &page).unwrap();
            assert!(page.contains(WARNING), "{page}");
        }
    }
}
