//! The metrics of threads in a process that has several nodes.

use tempfile::TempDir;

use crate::common::{http_get, lone_server};

#[tokio::test]
async fn an_embedded_node_counts_only_its_threads() {
    let data = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let servers = data.each_ref().map(|data| lone_server(data.path()));
    for server in &servers {
        let (_, page) = http_get(server.info().client_addresses[0], "/metrics").await;
        assert!(page.contains("\nsynod_threads{kind=\"background\"} 1\n"), "{page}");
        assert!(!page.contains("synod_threads{kind=\"other\"}"), "{page}");
    }
}
