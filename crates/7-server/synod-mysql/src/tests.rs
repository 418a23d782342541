//! What a client receives, without shards. The tests of the binary run whole sessions on real servers.

use std::time::Duration;

use synod_base::memory::{MemoryBudget, MemoryUse};
use synod_mysql_shards::Packets;
use synod_mysql_wire::{Column, code, status};
use synod_net::tls::Stream;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::client::{Client, Outcome, WRITE_TIMEOUT};
use crate::cursor::CursorWriter;
use crate::memory::BufferMemory;

/// The router's end of a connection, and the application's.
async fn connect() -> (Client, Packets) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let packets = |socket| Packets::new(Stream::Plain(socket), 0);
    (Client::new(packets(listener.accept().await.unwrap().0), [0; 20], false), packets(near))
}

#[tokio::test(flavor = "current_thread")]
async fn a_cursor_returns_a_large_result_in_order_and_ends_only_after_a_short_fetch() {
    let (mut client, mut application) = connect().await;
    let rows = Vec::from_iter((0..100_u8).map(|number| vec![number; 30 * usize::from(number)]));
    client.cursor = Some(CursorWriter::new());
    client.write_head(&[Column::default()], 0);
    for row in &rows {
        client.write_row(row).await.unwrap();
    }
    let mut outcome = Outcome { rows: Some(100), ..Outcome::default() };
    let mut cursor =
        client.cursor.take().unwrap().open(&mut client, &mut outcome).unwrap().unwrap();
    assert_eq!(outcome.ok.status, status::CURSOR_EXISTS);
    let fetch = async {
        for (count, flag) in
            [(50, status::CURSOR_EXISTS), (50, status::CURSOR_EXISTS), (0, status::LAST_ROW_SENT)]
        {
            let fetched = cursor.fetch(&mut client, 50).await.unwrap();
            assert_eq!((fetched.rows, fetched.ok.status), (Some(count), flag));
        }
        client.flush().await.unwrap();
    };
    let receive = async {
        for expected in [vec![1], Column::default().encode()].iter().chain(&rows) {
            assert_eq!(application.read().await.unwrap(), &expected[..]);
        }
    };
    tokio::join!(fetch, receive);
}

#[tokio::test(flavor = "current_thread")]
async fn a_request_above_max_allowed_packet_is_skipped_with_an_error() {
    let (mut client, mut application) = connect().await;
    client.packets.max_payload_bytes = 50_000;
    application.write(&vec![1; 50_001]);
    application.write(&vec![2; 50_000]);
    let receive = async {
        assert_eq!(
            client.next_request(WRITE_TIMEOUT).await.unwrap_err().code,
            code::PACKET_TOO_LARGE
        );
        assert_eq!(client.next_request(WRITE_TIMEOUT).await, Ok(vec![2; 50_000]));
    };
    tokio::join!(application.flush(), receive).0.unwrap();
}

#[tokio::test(flavor = "current_thread")]
async fn an_idle_client_is_disconnected_without_an_error_packet() {
    let (mut client, mut application) = connect().await;
    let error = client.next_request(Duration::from_millis(1)).await.unwrap_err();
    client.packets.write(&error.encode());
    assert!(client.flush().await.is_err());
    drop(client);
    assert!(application.read().await.is_err());
}

#[tokio::test(flavor = "current_thread")]
async fn a_large_packet_costs_what_has_arrived_until_it_is_complete() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut application = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let mut packets = Packets::new(Stream::Plain(listener.accept().await.unwrap().0), 0);
    let budget = MemoryBudget::new(1 << 30);
    packets.set_account(Some(budget.new_account()));
    let used_bytes = || budget.used_bytes(MemoryUse::Connections);
    let send = async {
        let packet = [&3_000_000_u32.to_le_bytes()[..], &vec![7; 3_000_000]].concat();
        application.write_all(&packet[..100_004]).await.unwrap();
        while used_bytes() < 100_000 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(used_bytes(), 100_000);
        application.write_all(&packet[100_004..]).await.unwrap();
    };
    assert_eq!(tokio::join!(send, packets.read()).1.unwrap().len(), 3_000_000);
    assert_eq!(used_bytes(), 9_000_000, "the copies of the packet count too");
    packets.set_account(None);
    assert_eq!(used_bytes(), 0);
}

#[test]
fn one_session_may_exceed_the_memory_limit_and_others_then_get_only_small_buffers() {
    let budget = MemoryBudget::new(1 << 30);
    let limit = budget.limit_bytes(MemoryUse::Connections) as usize;
    let (first, second) = (budget.new_account(), budget.new_account());
    let (mut large, mut other) = (BufferMemory::default(), BufferMemory::default());
    large.grow_to(&first, limit).unwrap();
    large.grow_to(&first, 2 * limit).unwrap();
    other.grow_to(&second, 1000).unwrap();
    assert_eq!(other.grow_to(&second, 1 << 20).unwrap_err().code, 1041);
    drop(large);
    other.grow_to(&second, 1 << 20).unwrap();
}
