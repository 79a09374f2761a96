//! The filter in front of the etcd API, which sees a connection before h2 does.

use std::task::Poll;

use tokio::io::ReadBuf;

use crate::authority_filter::AuthorityFilter;

/// The result does not depend on how the bytes arrive.
pub(crate) fn connection(data: &[u8]) -> bool {
    let at_once = filtered(data, 1_024);
    assert_eq!(at_once, filtered(data, 7));
    at_once.is_some()
}

fn filtered(input: &[u8], step: usize) -> Option<Vec<u8>> {
    let (mut filter, mut chunks) = (AuthorityFilter::default(), input.chunks(step));
    let (mut bytes, mut output) = (vec![0; step], Vec::new());
    loop {
        let mut buffer = ReadBuf::new(&mut bytes);
        let polled = filter.poll_read(&mut buffer, |buffer| {
            buffer.put_slice(chunks.next().unwrap_or_default());
            Poll::Ready(Ok(()))
        });
        match (polled, buffer.filled()) {
            (Poll::Pending, _) => panic!("it waits although its input does not"),
            (Poll::Ready(Err(_)), _) => return None,
            (_, []) => return Some(output),
            (_, filled) => output.extend_from_slice(filled),
        }
    }
}
