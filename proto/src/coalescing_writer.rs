//! A stream that merges the small writes of one HTTP/2 turn into one.
//!
//! A unary call has three frames (headers, message, end), written in separate polls. Unbuffered,
//! each becomes its own TLS record, system call and packet. Here they are buffered, and a flush
//! first yields once to the other tasks that are ready.
//!
//! Invariants:
//! 1. After a flush, everything written before it has been passed on, in order.
//! 2. A flush yields at most once. It never waits for a timer or for further data.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// Buffers writes until the next flush.
pub struct CoalescingWriter<S> {
    stream: S,
    buffer: BytesMut,
    /// The current flush has already yielded.
    yielded: bool,
}

impl<S> CoalescingWriter<S> {
    /// Wraps `stream`. An idle stream holds no buffer.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            yielded: false,
        }
    }

    /// The underlying stream.
    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncWrite + Unpin> CoalescingWriter<S> {
    /// Writes the buffer to the stream.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            let stream = Pin::new(&mut self.stream);
            let written = ready!(stream.poll_write(context, &self.buffer))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.buffer.advance(written);
        }
        // Frees the buffer, so that idle connections use no memory.
        self.buffer = BytesMut::new();
        self.yielded = false;
        Poll::Ready(Ok(()))
    }
}

/// Not vectored on purpose: h2 then copies messages of up to 1 KiB into the same buffer as their
/// frame headers.
impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.buffer.len() + bytes.len() > MAX_BUFFER_BYTES {
            ready!(self.poll_drain(context))?;
        }
        if bytes.len() > MAX_BUFFER_BYTES {
            return Pin::new(&mut self.stream).poll_write(context, bytes);
        }
        self.buffer.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.buffer.is_empty() && !self.yielded {
            self.yielded = true;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingWriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: Connected> Connected for CoalescingWriter<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

/// The size of a TLS record. Larger writes gain nothing from buffering.
const MAX_BUFFER_BYTES: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    /// Records each write, and accepts at most `max_bytes` of one.
    struct RecordingStream {
        writes: Vec<Vec<u8>>,
        max_bytes: usize,
    }

    impl AsyncWrite for RecordingStream {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let accepted = bytes.len().min(self.max_bytes);
            self.writes.push(bytes[..accepted].to_vec());
            Poll::Ready(Ok(accepted))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn coalescing(max_bytes: usize) -> CoalescingWriter<RecordingStream> {
        CoalescingWriter::new(RecordingStream {
            writes: Vec::new(),
            max_bytes,
        })
    }

    #[tokio::test]
    async fn writes_before_a_flush_are_merged() {
        let mut stream = coalescing(usize::MAX);
        stream.write_all(b"headers ").await.unwrap();
        stream.write_all(b"message ").await.unwrap();
        stream.write_all(b"end").await.unwrap();
        assert!(stream.stream.writes.is_empty());
        stream.flush().await.unwrap();
        assert_eq!(stream.stream.writes, [b"headers message end".to_vec()]);
    }

    #[test]
    fn a_flush_yields_once_and_includes_later_writes() {
        let mut stream = coalescing(usize::MAX);
        let mut context = Context::from_waker(std::task::Waker::noop());
        for part in [b"one ", b"two "] {
            let mut written = Pin::new(&mut stream).poll_write(&mut context, part);
            assert!(matches!(&mut written, Poll::Ready(Ok(4))));
            let flushed = Pin::new(&mut stream).poll_flush(&mut context);
            assert_eq!(flushed.is_ready(), part == b"two ");
        }
        assert_eq!(stream.stream.writes, [b"one two ".to_vec()]);
    }

    #[tokio::test]
    async fn partial_writes_keep_the_order() {
        let mut stream = coalescing(3);
        let large = vec![7; 3 * MAX_BUFFER_BYTES];
        stream.write_all(b"small").await.unwrap();
        stream.write_all(&large).await.unwrap();
        stream.write_all(b"last").await.unwrap();
        stream.shutdown().await.unwrap();
        let written = stream.stream.writes.concat();
        assert_eq!(written, [&b"small"[..], &large, b"last"].concat());
    }
}
