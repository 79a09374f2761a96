use loona_hpack::Encoder;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::*;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Two requests: one with padding, priority and a continuation, and one that refers to its headers.
fn connection(authority: &str) -> Vec<u8> {
    let mut encoder = Encoder::new();
    let headers: [(&[u8], &[u8]); 2] = [(b":authority", authority.as_bytes()), (b"a", b"b")];
    let (first, second) = (encoder.encode(headers), encoder.encode(headers));
    let padded = [&[2, 0, 0, 0, 0, 0], &first[..3], &[0, 0]].concat();
    [
        PREFACE,
        &frame(HEADERS, PADDED | PRIORITY, 1, &padded),
        &frame(CONTINUATION, END_HEADERS, 1, &first[3..]),
        &frame(0, END_STREAM, 1, b"data"),
        &frame(HEADERS, END_HEADERS | END_STREAM, 3, &second),
    ]
    .concat()
}

/// Reads and writes at most `step` bytes at a time.
fn filtered(input: &[u8], step: usize) -> io::Result<Vec<u8>> {
    let (mut filter, mut chunks, mut output) =
        (AuthorityFilter::default(), input.chunks(step), Vec::new());
    loop {
        let mut bytes = vec![0; step];
        let mut buffer = ReadBuf::new(&mut bytes);
        let polled = filter.poll_read(&mut buffer, |buffer| {
            buffer.put_slice(chunks.next().unwrap_or_default());
            Poll::Ready(Ok(()))
        });
        assert!(polled?.is_ready());
        if buffer.filled().is_empty() {
            return Ok(output);
        }
        output.put_slice(buffer.filled());
    }
}

#[test]
fn invalid_authorities_are_removed_from_every_request() {
    let literal = b"\0\x01a\x01b";
    let expected = [
        PREFACE,
        &frame(HEADERS, END_HEADERS, 1, literal),
        &frame(0, END_STREAM, 1, b"data"),
        &frame(HEADERS, END_HEADERS | END_STREAM, 3, literal),
    ]
    .concat();
    for authority in [
        "http://a:2379",
        "#initially=[a:2379;b:2379]",
        "",
        "a:2379,b:2379",
    ] {
        for step in [1, 7, 4096] {
            assert_eq!(
                filtered(&connection(authority), step).unwrap(),
                expected,
                "{authority}"
            );
        }
    }
}

#[test]
fn other_connections_pass_unchanged() {
    for input in [connection("a:2379"), b"POST / HTTP/1.1\r\n\r\n".to_vec()] {
        for step in [1, 7, 4096] {
            assert_eq!(filtered(&input, step).unwrap(), input);
        }
    }
}

#[test]
fn headers_are_limited_before_and_after_decompression() {
    let endless = [
        PREFACE,
        &frame(HEADERS, 0, 1, b""),
        &frame(CONTINUATION, 0, 1, b"").repeat(2_000),
    ];
    assert!(filtered(&endless.concat(), 4096).is_err());
    let repeated = Encoder::new().encode(vec![(&b"a"[..], &[b'x'; 3_000][..]); 1_000]);
    assert!(repeated.len() < MAX_PAYLOAD_BYTES);
    assert!(
        filtered(
            &[PREFACE, &frame(HEADERS, END_HEADERS, 1, &repeated)].concat(),
            4096
        )
        .is_err()
    );
}

#[test]
fn damaged_connections_cause_errors_and_no_panic() {
    let mut random = StdRng::seed_from_u64(1);
    let refused = (0..5_000).filter(|_| {
        let mut input = connection("http://a");
        for _ in 0..3 {
            let at = random.random_range(PREFACE.len()..input.len());
            input[at] = random.random();
        }
        filtered(&input, 16).is_err()
    });
    assert!(refused.count() > 0);
}
