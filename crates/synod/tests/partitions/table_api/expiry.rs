//! Rows that expire, on a real node.

use std::time::{Duration, Instant};

use synod::tables::Tables;
use synod_testkit::TIMEOUT;
use synod_testkit::web_client::WebClient;
use tokio::time::sleep;

use super::retrying::{call, done, start};

#[tokio::test]
async fn expired_rows_are_absent_at_once_and_are_deleted_without_a_read() {
    let (cluster, tables) = start(1);
    let web = WebClient::at(&cluster.endpoints());
    done(&web, r#"PUT /t {"partitions":1}"#);
    tables.put_row_with_ttl("t", "later", "", Duration::from_secs(3600)).await.unwrap();
    done(&web, r#"POST /t/txn {"write":[{"add":"unread","amount":1,"ttl_seconds":0.01}]}"#);
    done(&web, r#"PUT /t/rows/hold {"value":"ann","ttl_seconds":0.01}"#);
    sleep(Duration::from_millis(50)).await;
    assert_eq!(tables.get_row("t", "hold").await, Ok(None));
    let (group, began) = (tables.describe_table("t").await.unwrap().id(), Instant::now());
    while tables.overview().await.unwrap().group_statuses()[&group].summary().rows > 1 {
        assert!(began.elapsed() < TIMEOUT, "the unread row is still stored");
        sleep(Duration::from_millis(50)).await;
    }
    done(&web, "GET /t/rows/later");
    for invalid in [
        r#"PUT /t/rows/1 {"value":"","ttl_seconds":0}"#,
        r#"PUT /t/rows/1 {"value":"","ttl_seconds":-1}"#,
        r#"POST /t/txn {"write":[{"delete":1,"ttl_seconds":1}]}"#,
    ] {
        assert_eq!(call(&web, invalid).0, 400, "{invalid}");
    }
}
