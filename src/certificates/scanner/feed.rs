//! The stream between a scanner and the main process. A keeper outlives upgrades, so this format never changes.
//!
//! A frame of the scanner has three lengths, each a little-endian `u32`, and then three parts: a [`Head`] in postcard,
//! the certificate's file and the key's. The main process sends only [`Stamp`]s, so it can name no file.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use homing_mail::Secret;
use homing_os::clock;
use homing_os::io::wait;
use homing_settings::Certificate;
use homing_tls::trust::MAX_PEM;
use homing_wire::wiping::{append, wipe};
use nix::poll::{PollFlags, PollTimeout};
use serde::{Deserialize, Serialize};
use socket2::SockRef;

use crate::certificate_files::{Content, MAX_FOUND, Unreadable};

/// How long the scanner may be silent in the middle of a round. Only a file system that hangs takes so long.
const SILENCE_LIMIT: Duration = Duration::from_secs(50);
/// Frames are collected up to this size, so that the two processes do not take turns for each.
const WRITE_SIZE: usize = 64 * 1024;
/// The size of the three lengths that begin a frame.
const PREFIX: usize = 3 * size_of::<u32>();

/// A hash of the metadata of a certificate's file, which stands for that version of it.
pub(crate) type Stamp = u64;

/// `source` is an index into the pairs of `Sources`, which is the first frame.
#[derive(Serialize, Deserialize)]
enum Head {
    Sources(Vec<Certificate>),
    Read {
        source: usize,
        stamp: Stamp,
        pair: Certificate,
        found: bool,
        error: Option<Unreadable>,
    },
    Gone {
        source: usize,
        cert: PathBuf,
    },
    EndOfRound,
}

/// What has happened to a pair of files. `source` is an index into [`Feed::pairs`].
#[derive(Debug)]
pub(crate) enum Change {
    Read {
        source: usize,
        stamp: Stamp,
        content: Content,
    },
    Gone {
        source: usize,
        cert: PathBuf,
    },
}

/// The main process's end of the stream from a scanner.
#[derive(Debug)]
pub struct Feed {
    socket: UnixStream,
    received: Frames,
    pairs: Vec<Certificate>,
    /// The bytes of rejected stamps that the socket has not taken yet.
    unsent: VecDeque<u8>,
}

impl Feed {
    /// Waits for the scanner's first frame.
    ///
    /// # Errors
    /// No scanner is at the other end.
    pub fn open(socket: UnixStream) -> io::Result<Feed> {
        socket.set_read_timeout(Some(SILENCE_LIMIT))?;
        let mut received = Frames::default();
        match received.read(&socket)? {
            (Head::Sources(pairs), _) => Ok(Feed {
                socket,
                received,
                pairs,
                unsent: VecDeque::new(),
            }),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    /// The pairs of the settings as the scanner knows them.
    pub fn pairs(&self) -> &[Certificate] {
        &self.pairs
    }

    /// Waits at most `limit` for a round of changes to begin, or for the end of the stream.
    pub fn has_news(&mut self, limit: Duration) -> bool {
        if !self.unsent.is_empty() {
            let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
            let sent =
                SockRef::from(&self.socket).send_with_flags(self.unsent.as_slices().0, flags);
            self.unsent.drain(..sent.unwrap_or(0));
        }
        self.received.has_whole() || is_readable(&self.socket, limit)
    }

    /// Waits for the next change. `None`: the round is over. The stream stays usable after [`ErrorKind::TimedOut`].
    pub(crate) fn next_change(&mut self) -> io::Result<Option<Change>> {
        let (head, files) = self.received.read(&self.socket)?;
        match head {
            Head::Read {
                source,
                stamp,
                pair,
                found,
                error,
            } => {
                let files = error.map_or(Ok(files), |error| Err(error.received_for(&pair)));
                Ok(Some(Change::Read {
                    source,
                    stamp,
                    content: Content { pair, found, files },
                }))
            }
            Head::Gone { source, cert } => Ok(Some(Change::Gone { source, cert })),
            Head::EndOfRound => Ok(None),
            Head::Sources(_) => Err(ErrorKind::InvalidData.into()),
        }
    }

    /// Tells the scanner that a pair is unusable, so that it notices a repair of the key alone.
    pub(crate) fn reject(&mut self, stamp: Stamp) {
        if self.unsent.len() < MAX_FOUND * size_of::<Stamp>() {
            self.unsent.extend(stamp.to_le_bytes());
        }
    }
}

fn is_readable(socket: &UnixStream, limit: Duration) -> bool {
    let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX);
    wait(socket, PollFlags::POLLIN, limit) == Ok(true)
}

/// The contents of the certificate's file and of the key's.
type Files = (Vec<u8>, Vec<u8>);

/// Reads many frames with one system call, and wipes each as it is taken.
#[derive(Debug, Default)]
struct Frames {
    buffer: Secret,
    unread: Range<usize>,
}

impl Frames {
    /// Waits for the next frame. A timeout loses nothing.
    fn read(&mut self, mut socket: impl Read) -> io::Result<(Head, Files)> {
        while !self.has_whole() {
            self.fill(&mut socket)?;
        }
        let [head, cert, _] = self.lengths();
        let size = self.size();
        let frame = &mut self.buffer[self.unread.start..][..size];
        self.unread.start += size;
        let (head, files) = frame[PREFIX..].split_at(head);
        let (cert, key) = files.split_at(cert);
        let read = postcard::from_bytes(head).map(|head| (head, (cert.to_vec(), key.to_vec())));
        wipe(frame);
        read.map_err(|_| ErrorKind::InvalidData.into())
    }

    fn has_whole(&self) -> bool {
        self.unread.len() >= self.size()
    }

    /// The lengths of the next frame's parts, with 0 for each that is not known yet.
    fn lengths(&self) -> [usize; 3] {
        let words = self.buffer[self.unread.clone()].as_chunks().0;
        std::array::from_fn(|index| {
            words
                .get(index)
                .map_or(0, |word| u32::from_le_bytes(*word) as usize)
        })
    }

    fn size(&self) -> usize {
        self.lengths()
            .into_iter()
            .fold(PREFIX, usize::saturating_add)
    }

    /// Moves the incomplete frame to the front, and reads once.
    fn fill(&mut self, mut socket: impl Read) -> io::Result<()> {
        if self.lengths().iter().any(|&length| length > MAX_PEM) {
            return Err(ErrorKind::InvalidData.into());
        }
        let Range { start, end } = self.unread;
        self.buffer.copy_within(start..end, 0);
        self.unread = 0..end - start;
        wipe(&mut self.buffer[start.max(self.unread.end)..end]);
        let lacking = self
            .size()
            .max(WRITE_SIZE)
            .saturating_sub(self.buffer.len());
        append(&mut self.buffer, &vec![0; lacking]);
        match socket.read(&mut self.buffer[self.unread.end..]) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(length) => self.unread.end += length,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(ErrorKind::TimedOut.into());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// The scanner's end of the stream.
pub(super) struct FeedWriter {
    socket: UnixStream,
    unsent: Secret,
}

impl FeedWriter {
    pub fn open(socket: UnixStream, pairs: &[Certificate]) -> io::Result<FeedWriter> {
        let mut writer = FeedWriter {
            socket,
            unsent: Secret::default(),
        };
        writer.send(&Head::Sources(pairs.to_vec()), &[], &[])?;
        writer.flush()?;
        Ok(writer)
    }

    pub fn send_content(
        &mut self,
        source: usize,
        stamp: Stamp,
        content: &Content,
    ) -> io::Result<()> {
        let head = Head::Read {
            source,
            stamp,
            pair: content.pair.clone(),
            found: content.found,
            error: content.files.as_ref().err().cloned(),
        };
        match &content.files {
            Ok((cert, key)) => self.send(&head, cert, key),
            Err(_) => self.send(&head, &[], &[]),
        }
    }

    pub fn send_gone(&mut self, source: usize, cert: &Path) -> io::Result<()> {
        self.send(
            &Head::Gone {
                source,
                cert: cert.to_owned(),
            },
            &[],
            &[],
        )
    }

    /// Also for a round without a change, which shows that the scanner does not hang.
    pub fn end_round(&mut self) -> io::Result<()> {
        self.send(&Head::EndOfRound, &[], &[])?;
        self.flush()
    }

    fn send(&mut self, head: &Head, cert: &[u8], key: &[u8]) -> io::Result<()> {
        append_frame(&mut self.unsent, head, cert, key);
        if self.unsent.len() >= WRITE_SIZE {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.write_all(&self.unsent)?;
        wipe(&mut self.unsent);
        self.unsent.clear();
        Ok(())
    }

    /// Waits for `pause`, and returns the stamps that the main process has rejected meanwhile.
    pub fn await_rejections(&mut self, pause: Duration) -> io::Result<BTreeSet<Stamp>> {
        let end = clock::mono().after(clock::nanos(pause));
        let mut rejected = BTreeSet::new();
        for _ in 0..MAX_FOUND {
            if !is_readable(&self.socket, Duration::from_nanos(end.since(clock::mono()))) {
                break;
            }
            let mut stamp = [0; size_of::<Stamp>()];
            self.socket.read_exact(&mut stamp)?;
            rejected.insert(Stamp::from_le_bytes(stamp));
        }
        Ok(rejected)
    }
}

fn append_frame(out: &mut Secret, head: &Head, cert: &[u8], key: &[u8]) {
    // A path that is not UTF-8 gives an empty head, which the main process rejects.
    let mut encoded = Vec::with_capacity(256);
    if postcard::to_extend(head, &mut encoded).is_err() {
        encoded.clear();
    }
    let lengths = [&encoded[..], cert, key].map(|part| (part.len() as u32).to_le_bytes());
    for part in [lengths.as_flattened(), &encoded[..], cert, key] {
        append(out, part);
    }
}

#[test]
fn frames_stay_as_running_keepers_send_them() {
    let pair = Certificate {
        cert: "c".into(),
        key: "k".into(),
    };
    let read = Head::Read {
        source: 2,
        stamp: 7,
        pair: pair.clone(),
        found: true,
        error: None,
    };
    let gone = Head::Gone {
        source: 2,
        cert: "c".into(),
    };
    for (head, bytes) in [
        (Head::Sources(vec![pair]), &b"\0\x01\x01c\x01k"[..]),
        (read, b"\x01\x02\x07\x01c\x01k\x01\0"),
        (gone, b"\x02\x02\x01c"),
        (Head::EndOfRound, b"\x03"),
    ] {
        let lengths = [bytes.len() as u8, 0, 0, 0, 4, 0, 0, 0, 3, 0, 0, 0];
        let mut frame = Secret::default();
        append_frame(&mut frame, &head, b"CERT", b"KEY");
        assert_eq!(*frame, [&lengths[..], bytes, b"CERTKEY"].concat());
    }
}

#[test]
fn the_first_format_is_read_wherever_the_stream_is_cut() {
    let stream = include_bytes!("../../../tests/golden/takeover/scan-1");
    for cut in 0..stream.len() {
        let mut socket = stream[..cut].chain(&stream[cut..]);
        let mut frames = Frames::default();
        let mut written = Secret::default();
        while let Ok((head, (cert, key))) = frames.read(&mut socket) {
            append_frame(&mut written, &head, &cert, &key);
        }
        assert_eq!(written[..], stream[..], "{cut}");
        assert!(
            frames.buffer[..stream.len()].iter().all(|&byte| byte == 0),
            "{cut}"
        );
    }

    let (ours, mut theirs) = UnixStream::pair().unwrap();
    theirs.write_all(stream).unwrap();
    let mut feed = Feed::open(ours).unwrap();
    assert_eq!(feed.pairs()[0].key, Path::new("/live/*/key"));
    assert!(feed.has_news(Duration::ZERO));
    let changes = Vec::from_iter(std::iter::from_fn(|| feed.next_change().unwrap()));
    let [
        Change::Read {
            source: 0,
            stamp: 300,
            content: good,
        },
        Change::Read { content: bad, .. },
        Change::Gone {
            source: 0,
            cert: gone,
        },
    ] = &changes[..]
    else {
        panic!("{changes:?}");
    };
    assert_eq!(good.files.clone().unwrap(), ("CERT".into(), "KEY".into()));
    let error = bad.chain().err().unwrap();
    assert_eq!(error.to_string(), "/live/b/key: Permission denied");
    assert_eq!(error.setting(), "ssl_server_key_file");
    assert_eq!(gone, Path::new("/live/c/cert"));
}
