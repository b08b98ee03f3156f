//! A server of Postfix's socketmap protocol, whose answers a test can change.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

/// The name of its one map.
const MAP: &str = "homes";

/// What the server does with every request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Behaviour {
    /// Answers from its entries.
    #[default]
    Answers,
    /// Sends this reply, such as `TEMP no database`.
    Replies(&'static str),
    /// Sends these bytes, without a netstring around them.
    Sends(&'static str),
    /// Never answers.
    Hangs,
    /// Closes the connection.
    Closes,
}

#[derive(Default)]
struct State {
    replies: BTreeMap<Vec<u8>, String>,
    behaviour: Behaviour,
    asked: Vec<String>,
    connections: Vec<TcpStream>,
    has_ended: bool,
}

/// A socketmap server that listens on a free port of 127.0.0.1 until it is dropped.
pub struct SocketmapServer {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl SocketmapServer {
    /// Starts a server with these keys and tags.
    pub fn start(entries: &[(&str, &str)]) -> SocketmapServer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = SocketmapServer {
            address,
            state: Arc::default(),
        };
        entries.iter().for_each(|(key, tag)| server.set(key, tag));
        let state = Arc::clone(&server.state);
        std::thread::spawn(move || {
            let streams = listener.incoming().map_while(Result::ok);
            for stream in streams.take_while(|_| !state.lock().has_ended) {
                state.lock().connections.push(stream.try_clone().unwrap());
                let state = Arc::clone(&state);
                std::thread::spawn(move || {
                    // The client may leave at any time.
                    let _ = serve(&stream, &state);
                    let _ = stream.shutdown(Shutdown::Both);
                });
            }
        });
        server
    }

    /// The table as Postfix and `user_map` name it.
    pub fn table(&self) -> String {
        format!("socketmap:inet:{}:{MAP}", self.address)
    }

    pub fn set(&self, key: &str, tag: &str) {
        self.set_reply(key, &format!("OK {tag}"));
    }

    /// The whole reply for one key, such as `NOTFOUND ` or `PERM no`.
    pub fn set_reply(&self, key: &str, reply: &str) {
        self.state
            .lock()
            .replies
            .insert(key.into(), reply.to_owned());
    }

    pub fn behave(&self, behaviour: Behaviour) {
        self.state.lock().behaviour = behaviour;
    }

    /// The keys that were asked for since the last call.
    pub fn take_asked(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().asked)
    }

    /// Closes all connections, as a server does with idle ones. Returns how many it has accepted since the last call.
    pub fn close_connections(&self) -> usize {
        let all = std::mem::take(&mut self.state.lock().connections);
        for stream in &all {
            // The client may have closed it.
            let _ = stream.shutdown(Shutdown::Both);
        }
        all.len()
    }
}

impl Drop for SocketmapServer {
    fn drop(&mut self) {
        self.state.lock().has_ended = true;
        self.close_connections();
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut input = BufReader::new(stream);
    let mut length = Vec::new();
    while input.read_until(b':', &mut length)? > 0 {
        let digits = String::from_utf8(std::mem::take(&mut length)).unwrap();
        let mut request = vec![0; digits.trim_end_matches(':').parse::<usize>().unwrap() + 1];
        input.read_exact(&mut request)?;
        assert_eq!(request.pop(), Some(b','));
        let key = request.strip_prefix(format!("{MAP} ").as_bytes()).unwrap();
        let mut state = state.lock();
        state.asked.push(String::from_utf8_lossy(key).into_owned());
        let netstring = |reply: &str| format!("{}:{reply},", reply.len());
        let answer = match state.behaviour {
            Behaviour::Answers => netstring(state.replies.get(key).map_or("NOTFOUND ", |it| it)),
            Behaviour::Replies(reply) => netstring(reply),
            Behaviour::Sends(bytes) => bytes.to_owned(),
            Behaviour::Hangs => continue,
            Behaviour::Closes => break,
        };
        drop(state);
        stream.write_all(answer.as_bytes())?;
    }
    Ok(())
}
