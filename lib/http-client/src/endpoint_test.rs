//! Requests to a server on loopback. `test_sigv4.py` in the suite `e2e` has botocore verify the
//! signatures.

use http::{HeaderMap, StatusCode};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;
use crate::BasicAuth;

/// Starts a server that responds with 401, and with the head of the request as the body.
async fn echo_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let response = format!("HTTP/1.1 401 No\r\nconnection: close\r\n\r\n{head}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    url
}

fn settings() -> EndpointSettings {
    EndpointSettings { timeout: Duration::from_secs(60), ..EndpointSettings::default() }
}

fn direct(url: &str, settings: EndpointSettings) -> Endpoint {
    Endpoint::with_client(url, settings, ClientBuilder::no_proxy).unwrap()
}

/// Sends a request as if the time had come to read the files again.
async fn send_later(endpoint: &Endpoint) -> Result<Response, Outcome> {
    Arc::get_mut(endpoint.loaded.lock().as_mut().unwrap()).unwrap().at -= READ_EVERY;
    endpoint.send(Request { tenant: "shop", ..Request::default() }).await
}

fn echoed(response: &Response) -> &str {
    std::str::from_utf8(&response.body).unwrap()
}

#[tokio::test]
async fn secrets_follow_their_file_and_are_redacted_if_the_server_quotes_them() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let secret = format!("${{file:{}}}", file.path().display());
    let settings = EndpointSettings {
        headers: [("x-key".into(), format!("${{tenant}} {secret}"))].into(),
        basic_auth: Some(BasicAuth { username: "user".into(), password: secret }),
        ..settings()
    };
    let endpoint = direct(&echo_server().await, settings);
    for (password, basic) in [("hunter2", "dXNlcjpodW50ZXIy"), ("${env:A}", "dXNlcjoke2VudjpBfQ==")]
    {
        std::fs::write(&file, format!("{password}\n")).unwrap();
        let response = send_later(&endpoint).await.unwrap();
        assert!(echoed(&response).contains(&format!("x-key: shop {password}\r\n")));
        assert!(echoed(&response).contains(&format!("authorization: Basic {basic}\r\n")));
        let shown = format!("{:?} {}", response.outcome(), response.problem());
        assert!(shown.contains("x-key: shop <secret>"), "{shown}");
        assert!(!shown.contains(password) && !shown.contains(basic), "{shown}");
    }
    drop(file);
    let Err(Outcome::Unavailable { cause, reason, detail, .. }) = send_later(&endpoint).await
    else {
        panic!("the request was sent without its secret");
    };
    assert_eq!(cause, Cause::Credential);
    assert!(detail.contains('/') && !reason.contains('/'), "only the log has the path");
}

#[tokio::test]
async fn request_goes_through_the_proxy_with_its_present_password() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let user = format!("//user:${{file:{}}}@", file.path().display());
    let proxy_url = echo_server().await.replace("//", &user);
    let endpoint = direct("http://far.invalid/push", EndpointSettings { proxy_url, ..settings() });
    std::fs::write(&file, "hunter2").unwrap();
    let response = send_later(&endpoint).await.unwrap();
    assert!(echoed(&response).starts_with("POST http://far.invalid/push HTTP/1.1"));
    assert!(echoed(&response).contains("proxy-authorization: Basic dXNlcjpodW50ZXIy"));
}

#[tokio::test]
async fn query_has_no_plus_and_the_response_is_cut_at_its_limit() {
    let endpoint = direct(&(echo_server().await + "/"), settings());
    let query = [("query", "a + b".to_owned())];
    let request =
        Request { path: "/q", query: &query, max_response_bytes: 25, ..Request::default() };
    let response = endpoint.send(request).await.unwrap();
    assert_eq!(echoed(&response), "POST /q?query=a%20%2B%20b");
    assert!(response.is_truncated);
}

#[tokio::test]
async fn silent_server_ends_the_request_at_its_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let timeout = Duration::from_millis(10);
    let endpoint = direct(&url, EndpointSettings { timeout, ..settings() });
    let failure = endpoint.send(Request::default()).await.err().unwrap();
    assert!(failure.log_text().starts_with("it does not answer"), "{failure:?}");
}

#[tokio::test]
async fn connection_of_http2_is_not_used_again_after_a_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let settings = EndpointSettings { timeout: Duration::from_millis(500), ..settings() };
    let endpoint =
        Endpoint::with_client(&url, settings, |client| client.no_proxy().http2_prior_knowledge())
            .unwrap();
    let mut connections = Vec::new();
    for _ in 0..2 {
        assert!(endpoint.send(Request::default()).await.is_err());
        let accepted = tokio::time::timeout(Duration::from_secs(5), listener.accept()).await;
        connections.push(accepted.expect("the request has opened a connection").unwrap());
    }
}

#[test]
fn retry_after_is_read_as_seconds_or_as_a_date_on_the_clock_of_the_server() {
    for (value, expected_s) in [
        ("120", Some(120)),
        ("Wed, 21 Oct 2015 07:29:30 GMT", Some(90)),
        ("Wednesday, 21-Oct-15 07:28:05 GMT", Some(5)),
        ("Wed, 21 Oct 2015 07:00:00 GMT", None),
        ("-1", None),
        ("soon", None),
    ] {
        let mut headers = HeaderMap::new();
        headers.insert("date", HeaderValue::from_static("Wed, 21 Oct 2015 07:28:00 GMT"));
        headers.insert("retry-after", HeaderValue::from_static(value));
        let outcome = Response::new(StatusCode::TOO_MANY_REQUESTS, headers, Bytes::new()).outcome();
        let Outcome::Unavailable { retry_after, .. } = outcome else { panic!("{outcome:?}") };
        assert_eq!(retry_after, expected_s.map(Duration::from_secs), "{value}");
    }
}
