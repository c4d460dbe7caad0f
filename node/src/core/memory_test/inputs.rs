//! The memory of OTLP and remote write, from the socket to the shards and to a destination.

use std::future::ready;

use axum::Router;
use axum::body::Body;
use futures::StreamExt;
use reqwest::RequestBuilder;
use tributary_model::Signal;
use tributary_otlp::count_items;
use tributary_receivers::serving::WRITE_PATHS;
use tributary_runtime::Shutdown;

use super::meter::{Findings, measure};
use super::node::{Node, Reply, send, until};
use super::otlp::{EMPTY_ITEMS, Transport, shapes};
use super::{MIB, remote_write};
use crate::process::ports::listen_anywhere;

/// What the journal has accepted counts against its limit by its size there. On its way to the
/// shards it is in memory up to this many times at once: in a window, a batch, a Raft entry and
/// the head.
const COPIES_OF_JOURNALED: usize = 4;
/// A smaller record is not followed to the shards.
const SMALL_RECORD_BYTES: usize = 64 << 10;
/// What a destination may hold beside the request: a round of messages, and the next one.
const DESTINATION_BYTES: usize = 5 * MIB;

struct Inputs<'a> {
    node: &'a Node,
    /// The number of requests so far, which makes each of them unique.
    sent: usize,
    findings: Findings,
}

/// The size of a request for the destination, in protobuf and before its edits.
#[derive(Clone, Copy)]
struct Forwarded {
    bytes: usize,
    items: usize,
}

#[tokio::test(flavor = "multi_thread")]
async fn otlp_takes_no_more_memory_than_is_charged() {
    Node::run("", async |node| Inputs::new(node).send_otlp(false).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn otlp_for_a_destination_that_edits_takes_no_more_memory_than_is_charged() {
    let (listener, address) = listen_anywhere().await.unwrap();
    let discard = async |body: Body| body.into_data_stream().for_each(|_| ready(())).await;
    let (_stop, shutdown) = Shutdown::channel();
    let router = Router::new().fallback(discard);
    tokio::spawn(tributary_http::serve(vec![listener], router, Default::default(), shutdown));
    // Profiles cannot be edited.
    let editable = Signal::ALL.into_iter().filter(|signal| *signal != Signal::Profiles);
    let signals = editable.map(Signal::name).collect::<Vec<_>>().join(", ");
    let added = "x".repeat(1500);
    let config = format!(
        "destinations:
           plain: {{ endpoint: 'http://{address}', protocol: http, signals: [profiles] }}
           edited:
             endpoint: 'http://{address}'
             protocol: http
             signals: [{signals}]
             compression: none
             max_request_size: 256KiB
             attributes: {{ add: {{ added: {added} }} }}"
    );
    Node::run(&config, async |node| {
        Inputs::new(node).send_otlp(true).await;
        assert!(node.metric("tributary_forward_sent_items_total") > 0);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_write_takes_no_more_memory_than_is_charged() {
    Node::run("", async |node| {
        let mut inputs = Inputs::new(node);
        let urls =
            [node.api, node.otlp_http].map(|address| WRITE_PATHS.map(|path| (address, path)));
        let urls = urls.as_flattened();
        assert!(urls.len() <= remote_write::SHAPES.len(), "each URL needs a request");
        for ((name, version, shape), url) in remote_write::SHAPES.iter().zip(urls.iter().cycle()) {
            let request =
                |metric: &str| (remote_write::request(node, *url, *version, &shape(metric)), None);
            inputs.check(&format!("{name} to {}", url.1), request).await;
        }
        inputs.findings.assert_none();
    })
    .await;
}

impl<'a> Inputs<'a> {
    fn new(node: &'a Node) -> Self {
        Inputs { node, sent: 0, findings: Findings::default() }
    }

    /// Sends each signal by every transport, and each of its other shapes by one of them.
    async fn send_otlp(mut self, has_destination: bool) {
        let node = self.node;
        for signal in Signal::ALL {
            let transports = Transport::all(signal);
            let by_all = transports.iter().map(|transport| (EMPTY_ITEMS, *transport));
            let in_turn = transports.iter().copied().cycle().skip(signal as usize);
            for ((name, shape), transport) in by_all.chain(shapes(signal).into_iter().zip(in_turn))
            {
                let request = |service: &str| {
                    let content = shape(signal, service);
                    let forwarded = has_destination.then(|| Forwarded {
                        bytes: content.protobuf.len(),
                        items: count_items(signal, &content.protobuf).unwrap() as usize,
                    });
                    (transport.request(node, signal, content), forwarded)
                };
                self.check(&format!("{} with {name}, {transport:?}", signal.name()), request).await;
            }
        }
        self.findings.assert_none();
    }

    /// Measures the request that `build` makes. `build` gets a name that no other request has.
    async fn check(
        &mut self,
        name: &str,
        build: impl Fn(&str) -> (RequestBuilder, Option<Forwarded>),
    ) {
        loop {
            self.sent += 1;
            let (request, forwarded) = build(&format!("request_{}", self.sent));
            // This copy keeps the body, whose end would hide as much memory of the node.
            let _body = request.try_clone();
            let items = forwarded.map_or(0, |forwarded| forwarded.items);
            let ((reply, journaled_bytes), peaks) =
                measure(deliver(self.node, request, items)).await;
            if !reply.is_success {
                self.findings.add(format!("{name} is refused, so it tests little: {reply:?}"));
            }
            let destination_bytes =
                forwarded.map_or(0, |forwarded| forwarded.bytes + DESTINATION_BYTES);
            let extra_bytes = COPIES_OF_JOURNALED * journaled_bytes + destination_bytes;
            let peaks =
                peaks.with_kept_after(extra_bytes, async || self.node.await_delivery().await).await;
            if !self.findings.needs_repeat(name, peaks, extra_bytes) {
                return;
            }
        }
    }
}

/// Sends a request, and waits until the shards have its data, and the destination so many items.
/// Returns the response, and the size of the request in the journal.
async fn deliver(node: &Node, request: RequestBuilder, items: usize) -> (Reply, usize) {
    let in_journal = || node.core.edge.metrics().journal_bytes.get() as usize;
    let forwarded = || {
        node.metric("tributary_forward_sent_items_total")
            + node.metric("tributary_forward_dropped_items_total")
    };
    let journal_before = in_journal();
    let all_items = forwarded() + items;
    let reply = send(request).await;
    let journaled_bytes = in_journal().saturating_sub(journal_before);
    if reply.is_success {
        until("the destination", || forwarded() >= all_items).await;
    }
    if journaled_bytes > SMALL_RECORD_BYTES {
        node.await_delivery().await;
    }
    (reply, journaled_bytes)
}
