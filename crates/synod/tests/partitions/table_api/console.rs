//! The console's pages of tables.

use synod::tables::{Scheme, SiteChange, Tables};

use super::retrying::{by_range, fill, start};
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, wait_for};

#[tokio::test]
async fn partitions_are_shown_fifty_at_a_time_with_their_ranges_and_rows() {
    let (cluster, tables) = start(1);
    let web_client = WebClient::at(&cluster.endpoints());
    web_client.wait_for("/console/tables", "There are no tables");
    tables.create_table("wide", Scheme::Modulo(60)).await.unwrap();
    tables.create_table("users", by_range()).await.unwrap();
    tables.split("users", "<b>").await.unwrap();
    fill(&tables, "users", 0..17).await;
    let site = SiteChange { zone: Some("east".into()), weight: Some(9), drained: None };
    tables.change_site("n1", site).await.unwrap();
    let list =
        web_client.wait_for("/console/tables", "'Leaders'><div>62<").assert_contains("60 serving");
    let first = list
        .follow("wide")
        .assert_contains("id % 60")
        .assert_contains("<div>49<")
        .assert_lacks("<div>50<");
    first.follow("Next page").assert_contains("<div>59<").assert_lacks("Next page");
    list.row("east").assert_contains("'Weight'><div>9<").assert_contains("'Replicas'><div>62<");
    let users = web_client.wait_for("/console/tables/view?name=users", "2 serving");
    users
        .row("below <code>&lt;b&gt;")
        .assert_contains("'Rows'><div>17<")
        .assert_contains("'Leader'><div>n1<");
    web_client.get("/console/tables/view?name=none").is(404);
}

#[tokio::test]
async fn a_member_that_is_down_is_missed_and_a_refused_removal_names_the_replicas() {
    let (mut cluster, tables) = start(3);
    let web_client = WebClient::at(&cluster.nodes[0].client());
    tables.create_table("t", Scheme::Hash(3)).await.unwrap();
    let members = tables.overview().await.unwrap().members;
    let id = members.iter().find(|member| member.name == "n2").unwrap().id;
    cluster.nodes[2].kill();
    web_client
        .wait_for("/console/tables", "3 under-replicated")
        .row(">n3<")
        .assert_contains("unreachable");
    wait_for("the reason", TIMEOUT, || {
        let page = web_client.post(&format!("/console/nodes/remove?id={id}"), &[]);
        page.assert_lacks("Member removed").html.find("n2 still holds replicas of 3 partitions")
    });
    cluster.nodes[1].kill();
    web_client.wait_for("/console/tables", "cannot be listed while this node has no leader");
}
