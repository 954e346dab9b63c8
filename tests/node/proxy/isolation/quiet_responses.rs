//! Many responses that are open and quiet cost little memory, whatever their media type.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// They need 5 of the 8 MiB for clients, if none of them keeps a buffer.
const RESPONSES: usize = 320;
const SMALL_NODE: Case = Case { hung: Server::Stalls, ..MEMORY };

fn assert_nothing_was_cut(node: &Node) {
    let metrics = node.metrics();
    let is_loss = |line: &&str| {
        line.starts_with("tidegate_requests_shed_total") || line.starts_with("tidegate_client_connections_closed_total")
    };
    let losses = Vec::from_iter(metrics.lines().filter(is_loss));
    assert!(!losses.is_empty() && losses.iter().all(|line| line.ends_with(" 0")), "{losses:?}");
}

#[tokio::test]
async fn quiet_responses_keep_no_buffer() {
    for is_http2 in [false, true] {
        let node = start(SMALL_NODE, "off");
        let clients = Clients::new(node.proxy, is_http2);
        let mut open = Vec::new();
        for _ in 0..RESPONSES {
            let mut response = clients.send("/hung", Bytes::new()).await.unwrap();
            assert_eq!(response.status(), 200, "after {}", open.len());
            response.frame().await.unwrap().unwrap();
            open.push(response);
        }

        ask_healthy(clients, SMALL_NODE).await.unwrap();
        assert_nothing_was_cut(&node);
    }
}

#[tokio::test]
async fn quiet_websockets_keep_no_buffer() {
    let node = start(SMALL_NODE, "off");
    let mut sockets = Vec::new();
    for _ in 0..RESPONSES {
        let mut socket = tokio::net::TcpStream::connect(node.proxy).await.unwrap();
        let request = "GET /hung HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(socket.read_u8().await.unwrap());
        }
        assert!(head.starts_with(b"HTTP/1.1 101"), "after {}", sockets.len());
        sockets.push(socket);
    }

    let echoes = sockets.iter_mut().map(async |socket| {
        socket.write_u8(7).await?;
        socket.read_u8().await
    });
    assert_eq!(timeout(WAIT_MAX, try_join_all(echoes)).await.unwrap().unwrap(), [7; RESPONSES]);
    assert_nothing_was_cut(&node);
}
