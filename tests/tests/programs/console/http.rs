//! An HTTP client that sends exactly the headers that a test names.

use std::{
    io::{self, BufRead as _, BufReader, Read, Write},
    net::TcpStream,
};

pub(super) struct Response {
    head: String,
    pub(super) body: String,
}

impl Response {
    pub(super) fn status(&self) -> u16 {
        self.head.split(' ').nth(1).unwrap().parse().unwrap()
    }

    pub(super) fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers
            .find(|(found, _)| found.eq_ignore_ascii_case(name))
            .map_or("", |(_, value)| value.trim())
    }
}

/// `request` is the method and the path.
pub(super) fn send(
    address: &str,
    request: &str,
    headers: &[&str],
    body: &str,
) -> io::Result<Response> {
    exchange(connect(address)?, request, headers, body)
}

pub(super) fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(2 * super::TIMEOUT))?;
    Ok(stream)
}

pub(super) fn exchange(
    mut stream: impl Read + Write,
    request: &str,
    headers: &[&str],
    body: &str,
) -> io::Result<Response> {
    let (headers, length) = (headers.join("\r\n"), body.len());
    stream.write_all(
        format!("{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}")
            .as_bytes(),
    )?;
    let mut stream = BufReader::new(stream);
    let mut response = Response {
        head: String::new(),
        body: String::new(),
    };
    while stream.read_line(&mut response.head)? > "\r\n".len() {}
    let length = response
        .header("content-length")
        .parse()
        .map_err(io::Error::other)?;
    stream.take(length).read_to_string(&mut response.body)?;
    Ok(response)
}
