//! A web application on the S3 port, in a real browser. The application is `clients/python/s3/gallery.py`.

use serde_json::json;
use synod_testkit::clients::{python, required};
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::s3_port::S3Cluster;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::chromium::Chromium;

#[test]
fn a_browser_uploads_through_a_form_and_shows_only_the_public_image() {
    let Some(mut program) = required("boto3", python("boto3", "python/s3/gallery.py")) else {
        return;
    };
    let Some(mut browser) = Chromium::start() else { return };
    let (s3, ports) = (S3Cluster::start(1, false).authenticated(), Ports::claim(1));
    let (folder, port) = (s3.cluster.folder(), ports.number(0).to_string());
    let _application = Process::start("gallery", s3.configure(program.arg(&port)), folder);
    wait_for("the application", TIMEOUT, || http::get(&ports.address(0), "/"));

    browser.open(&format!("http://synod.test:{port}/"));
    let input = browser.call("Runtime.evaluate", json!({ "expression": "document.forms[0].file" }));
    let files = [folder.join("my cat.png")];
    let choice = json!({ "objectId": input["result"]["objectId"], "files": files });
    browser.call("DOM.setFileInputFiles", choice);
    browser.choose("Upload");

    browser.assert_contains("Stored public/my cat.png");
    assert_eq!(browser.value("[...document.images].map(own => own.naturalWidth).join()"), "3,0");
    let script = json!({ "expression": "statuses()", "awaitPromise": true });
    assert_eq!(browser.call("Runtime.evaluate", script)["result"]["value"], "204,200,403,403");
    browser.open(&format!("{}/gallery/private/cat.png", s3.endpoint(0)));
    let page = browser.value("document.documentElement.textContent");
    assert!(page.as_str().unwrap().contains("AccessDenied"), "{page}");
}

#[test]
fn a_public_sound_file_plays_at_its_own_address() {
    let Some(mut browser) = Chromium::start() else { return };
    for s3 in [S3Cluster::start(1, false), S3Cluster::start(1, false).authenticated()] {
        let Some(mut program) = required("boto3", python("boto3", "python/s3/sound.py")) else {
            return;
        };
        s3.run(s3.configure(&mut program));
        browser.open(&format!("{}/sounds/tone.wav?1700000000", s3.endpoint(0)));
        let play = "void document.querySelector('video').play()";
        browser.call("Runtime.evaluate", json!({ "expression": play, "userGesture": true }));
        wait_for("the end of the sound", TIMEOUT, || {
            assert_eq!(browser.value("document.querySelector('video').error?.code ?? 0"), 0);
            (browser.value("document.querySelector('video').ended") == true).then_some(())
        });
    }
}
