//! Removes invalid `:authority` headers from an HTTP/2 connection (RFC 9113, sections 4.1 and 6.2).
//!
//! Older Go clients of etcd send a URL, a list of endpoints, or nothing there. etcd ignores the header; h2 resets the stream,
//! and has no setting for that. The first request decides: if its authority is valid, the connection passes unchanged and at
//! no further cost. Otherwise every header block is encoded again without it, because HPACK refers to earlier blocks.

use std::{
    io,
    task::{Poll, ready},
};

use bytes::{Buf as _, BufMut as _, BytesMut};
use loona_hpack::{Decoder, encoder::encode_integer};
use tokio::io::ReadBuf;

/// Filters what a client sends.
pub(super) struct AuthorityFilter {
    mode: Mode,
    decoder: Decoder<'static>,
    input: BytesMut,
    output: BytesMut,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    BeforePreface,
    BeforeFirstRequest,
    Rewrite,
    Pass,
}

/// A complete frame at the start of some bytes.
struct Frame<'a> {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: &'a [u8],
}

impl Default for AuthorityFilter {
    fn default() -> Self {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(TABLE_BYTES);
        Self {
            mode: Mode::BeforePreface,
            decoder,
            input: BytesMut::new(),
            output: BytesMut::new(),
        }
    }
}

impl AuthorityFilter {
    /// Fills `buffer` with the filtered bytes of `read`.
    pub(super) fn poll_read(
        &mut self,
        buffer: &mut ReadBuf<'_>,
        mut read: impl FnMut(&mut ReadBuf<'_>) -> Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        while self.output.is_empty() {
            if self.mode == Mode::Pass {
                return read(buffer);
            }
            if self.advance()? {
                continue;
            }
            let mut bytes = [0; 4096];
            let mut received = ReadBuf::new(&mut bytes);
            ready!(read(&mut received))?;
            if received.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.input.put_slice(received.filled());
        }
        let length = self.output.len().min(buffer.remaining());
        buffer.put_slice(&self.output.split_to(length));
        Poll::Ready(Ok(()))
    }

    /// Moves the next part of the input to the output. Returns `false` if it is incomplete.
    fn advance(&mut self) -> io::Result<bool> {
        let unchanged = if self.mode != Mode::BeforePreface {
            match Frame::parse(&self.input)? {
                None => return Ok(false),
                Some(frame) if frame.kind == HEADERS => return self.advance_headers(),
                Some(frame) => frame.length(),
            }
        } else if self.input.starts_with(PREFACE) {
            self.mode = Mode::BeforeFirstRequest;
            PREFACE.len()
        } else if PREFACE.starts_with(&self.input) {
            return Ok(false);
        } else {
            self.mode = Mode::Pass;
            self.input.len()
        };
        self.output = self.input.split_to(unchanged);
        Ok(true)
    }

    /// Like [`Self::advance`], for a HEADERS frame with its continuations.
    fn advance_headers(&mut self) -> io::Result<bool> {
        let first = Frame::parse(&self.input)?.ok_or_else(malformed)?;
        let mut block = first.header_block().ok_or_else(malformed)?.to_vec();
        let (mut length, mut flags) = (first.length(), first.flags);
        while flags & END_HEADERS == 0 {
            let Some(next) = Frame::parse(&self.input[length..])? else {
                return Ok(false);
            };
            if next.kind != CONTINUATION
                || next.stream != first.stream
                || length > MAX_PAYLOAD_BYTES
            {
                return Err(malformed());
            }
            block.put_slice(next.payload);
            (length, flags) = (length + next.length(), next.flags);
        }
        let (block, was_invalid) = without_authority(&mut self.decoder, &block)?;
        if self.mode == Mode::BeforeFirstRequest && !was_invalid {
            self.mode = Mode::Pass;
            self.output = self.input.split();
            return Ok(true);
        }
        self.mode = Mode::Rewrite;
        self.output.put_uint(block.len() as u64, 3);
        self.output
            .put_slice(&[HEADERS, first.flags & END_STREAM | END_HEADERS]);
        self.output.put_u32(first.stream);
        self.output.put_slice(&block);
        self.input.advance(length);
        Ok(true)
    }
}

/// Encodes a header block as literals without indexing (RFC 7541, section 6.2.2). Also returns whether its authority was
/// invalid.
fn without_authority(decoder: &mut Decoder<'_>, block: &[u8]) -> io::Result<(Vec<u8>, bool)> {
    let (mut literals, mut was_invalid) = (Vec::new(), false);
    let decoded = decoder.decode_with_cb(block, |name, value| {
        if *name == *b":authority" {
            was_invalid = was_invalid || http::uri::Authority::try_from(&*value).is_err();
        } else if literals.len() <= MAX_PAYLOAD_BYTES {
            literals.push(0);
            for text in [&*name, &*value] {
                literals.extend(encode_integer(text.len(), 7));
                literals.put_slice(text);
            }
        }
    });
    match decoded {
        Ok(()) if literals.len() <= MAX_PAYLOAD_BYTES => Ok((literals, was_invalid)),
        _ => Err(malformed()),
    }
}

impl<'a> Frame<'a> {
    fn parse(bytes: &'a [u8]) -> io::Result<Option<Self>> {
        let Some((mut head, rest)) = bytes.split_at_checked(HEAD_BYTES) else {
            return Ok(None);
        };
        let length = head.get_uint(3) as usize;
        if length > MAX_PAYLOAD_BYTES {
            return Err(malformed());
        }
        Ok(rest.get(..length).map(|payload| Self {
            kind: head.get_u8(),
            flags: head.get_u8(),
            stream: head.get_u32(),
            payload,
        }))
    }

    fn length(&self) -> usize {
        HEAD_BYTES + self.payload.len()
    }

    /// The payload of a HEADERS frame without padding and priority.
    fn header_block(&self) -> Option<&'a [u8]> {
        let mut block = self.payload;
        if self.flags & PADDED != 0 {
            let (padding, rest) = block.split_first()?;
            block = &rest[..rest.len().checked_sub(usize::from(*padding))?];
        }
        block.get(if self.flags & PRIORITY != 0 { 5 } else { 0 }..)
    }
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "an HTTP/2 frame is malformed or too large",
    )
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
/// What the server announces for frames and for header lists.
pub(super) const MAX_PAYLOAD_BYTES: usize = 16_384;
const TABLE_BYTES: usize = 4_096;

const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;

const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

// With its path, because tests/fuzz includes this file.
#[cfg(test)]
#[path = "authority_filter/tests.rs"]
mod tests;
