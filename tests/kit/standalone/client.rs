//! A mail client, line by line. Every wait is bounded.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use super::SOON;
use crate::imap_backend::Stream;
use crate::tls_client::trusting;

pub struct Client {
    stream: BufReader<Box<dyn Stream>>,
    socket: TcpStream,
}

impl Client {
    /// Connects, and reads the greeting.
    pub fn connect(to: SocketAddr) -> (Client, String) {
        Client::over(TcpStream::connect(to).expect("Homing listens"))
    }

    /// Connects, and logs in by IMAP.
    pub fn log_in(to: SocketAddr, name: &str) -> Client {
        let (mut client, _) = Client::connect(to);
        let answer = client.ask(&format!("a LOGIN {name} secret"));
        assert!(answer.starts_with("a OK"), "{answer}");
        client
    }

    /// Reads the greeting on a connection that is there.
    pub fn over(socket: TcpStream) -> (Client, String) {
        socket.set_read_timeout(Some(SOON)).unwrap();
        let stream: Box<dyn Stream> = Box::new(socket.try_clone().unwrap());
        let mut client = Client {
            stream: BufReader::new(stream),
            socket,
        };
        let greeting = client.line();
        (client, greeting)
    }

    /// Reads the greeting on a connection where TLS begins with the first byte.
    pub fn over_tls(socket: TcpStream, name: &str) -> (Client, String) {
        socket.set_read_timeout(Some(SOON)).unwrap();
        let stream: Box<dyn Stream> = Box::new(socket.try_clone().unwrap());
        let client = Client {
            stream: BufReader::new(stream),
            socket,
        };
        let (mut client, _) = client.begin_tls(name);
        let greeting = client.line();
        (client, greeting)
    }

    /// Begins TLS with the server of this name; the certificate that it shows.
    pub fn start_tls(mut self, name: &str) -> (Client, Vec<u8>) {
        let answer = self.ask("a STARTTLS");
        assert!(answer.starts_with("a OK"), "{answer}");
        self.begin_tls(name)
    }

    /// Begins TLS after the server has agreed. Also returns the certificate that it shows.
    pub fn begin_tls(mut self, name: &str) -> (Client, Vec<u8>) {
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let mut tls = ClientConnection::new(Arc::new(trusting()), name).unwrap();
        while tls.is_handshaking() {
            tls.complete_io(&mut self.socket).expect("a handshake");
        }
        let certificate = tls.peer_certificates().expect("one")[0].to_vec();
        let stream = StreamOwned::new(tls, self.socket.try_clone().unwrap());
        self.stream = BufReader::new(Box::new(stream));
        (self, certificate)
    }

    /// Sends bytes past all that is there.
    pub fn send_raw(&mut self, bytes: &[u8]) {
        self.socket
            .write_all(bytes)
            .expect("the connection is open");
    }

    /// Sends bytes, inside TLS if that has begun.
    pub fn send(&mut self, bytes: &[u8]) {
        let sent = self.stream.get_mut().write_all(bytes);
        sent.expect("the connection is open");
    }

    /// Sends these bytes, and says that nothing more comes.
    pub fn finish_with(&mut self, bytes: &[u8]) {
        let stream = self.stream.get_mut();
        let sent = stream.write_all(bytes).and_then(|()| stream.finish());
        sent.expect("the connection is open");
    }

    /// The server's socket of this connection, as `/proc/PID/fd` names it.
    pub fn other_end(&self) -> std::path::PathBuf {
        let (own, server) = (self.socket.local_addr(), self.socket.peer_addr());
        let filter = format!("src {} dst {}", server.unwrap(), own.unwrap());
        let listed = std::process::Command::new("ss")
            .args(["-Htne", &filter])
            .output();
        let listed = String::from_utf8(listed.expect("ss").stdout).unwrap();
        let inode = listed.split(' ').find_map(|it| it.strip_prefix("ino:"));
        format!("socket:[{}]", inode.expect("a connection")).into()
    }

    /// The next line; empty at the end.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.stream
            .read_line(&mut line)
            .expect("a line within the time");
        line.truncate(line.trim_end_matches(['\r', '\n']).len());
        line
    }

    /// Whether the other side ends the connection, in whatever way.
    pub fn is_cut_off(&mut self) -> bool {
        let mut line = String::new();
        match self.stream.read_line(&mut line) {
            Ok(count) => count == 0,
            Err(error) => error.kind() != ErrorKind::WouldBlock,
        }
    }

    /// Whether an IMAP session still gets the response to a command.
    pub fn is_answered(&mut self) -> bool {
        let mut line = String::new();
        let sent = self.stream.get_mut().write_all(b"alive NOOP\r\n");
        sent.and_then(|()| self.stream.read_line(&mut line)).is_ok() && line.starts_with("alive OK")
    }

    /// Sends a line, and reads one.
    pub fn say(&mut self, line: &str) -> String {
        write!(self.stream.get_mut(), "{line}\r\n").expect("the connection is open");
        self.line()
    }

    /// Sends a command, and reads up to the answer that has its tag.
    pub fn ask(&mut self, command: &str) -> String {
        let tag = command.split(' ').next().unwrap_or_default();
        let mut line = self.say(command);
        while !line.is_empty() && !line.starts_with(tag) && !line.starts_with("+ ") {
            line = self.line();
        }
        line
    }
}
