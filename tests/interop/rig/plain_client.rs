//! A client that sends lines as they are, also those that no library would. Every wait is bounded.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};

use homing_kit::e2e::PATIENCE;

pub struct PlainClient {
    pub stream: BufReader<TcpStream>,
    pub greeting: String,
}

impl PlainClient {
    pub fn connect(server: impl Into<SocketAddr>) -> PlainClient {
        PlainClient::connect_with(server, "")
    }

    /// Sends `header` before the greeting.
    pub fn connect_with(server: impl Into<SocketAddr>, header: &str) -> PlainClient {
        let stream = TcpStream::connect(server.into()).expect("the server listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let mut client = PlainClient {
            stream: BufReader::new(stream),
            greeting: String::new(),
        };
        client.greeting = client.ask(header, "");
        client
    }

    /// Sends `text`, and waits for nothing.
    pub fn send(&mut self, text: &str) {
        // If the server has closed the connection, the next read shows it.
        let _ = self.stream.get_mut().write_all(text.as_bytes());
    }

    /// Sends `text`, and reads up to a line that begins with `last`, or to the end of the connection.
    pub fn ask(&mut self, text: &str, last: &str) -> String {
        self.send(text);
        let mut said = String::new();
        loop {
            let start = said.len();
            match self.stream.read_line(&mut said) {
                Ok(1..) if !said[start..].starts_with(last) => {}
                Err(error) if error.kind() != ErrorKind::ConnectionReset => {
                    panic!("{error}: {said}")
                }
                _ => return said,
            }
        }
    }
}
