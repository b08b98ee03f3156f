//! The socket between the two processes: frames with descriptors, each by a deadline.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

use homing_wire::name_text::decode_text;
use homing_wire::wiping::Secret;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::descriptors;
use crate::clock;
use crate::io::{send_queue, wait};
use homing_wire::time::Mono;
use homing_wire::upgrade::{
    Fault, Features, HEAD, Head, Kind, MAX_DESCRIPTORS, check_hello, hello,
};

/// Pause while the kernel has too many of our descriptors on their way to the other process.
const CROWDED_PAUSE: u64 = 1_000_000;
/// Longest sleep in `poll`; the deadline is looked at again then.
const POLL: Duration = Duration::from_secs(1);

/// Why nothing more will come from the other process.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    /// The other process is too slow.
    #[error("the other process did not respond in time")]
    TooLate,
    /// The other process has ended, or hung up.
    #[error("the other process has ended")]
    Ended,
    /// The other process refuses, and says why.
    #[error("{0}")]
    Refused(String),
    /// The other process has broken the protocol.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A frame that should have come later, or never.
    #[error("the other process sent {0} out of turn")]
    OutOfTurn(Kind),
    /// More than a frame can have.
    #[error("a connection has more to hand over than fits")]
    TooLarge,
    /// The kernel refused.
    #[error("cannot communicate with the other process: {0}")]
    Io(#[source] io::Error),
}

impl From<Errno> for ChannelError {
    fn from(errno: Errno) -> ChannelError {
        match errno {
            Errno::EPIPE | Errno::ECONNRESET => ChannelError::Ended,
            errno => ChannelError::Io(errno.into()),
        }
    }
}

/// A message received from the other process.
#[derive(Debug)]
pub struct Frame {
    /// The kind of message.
    pub kind: Kind,
    /// The frame's content, wiped when it is dropped.
    pub payload: Secret,
    /// The descriptors that came with the frame.
    pub descriptors: VecDeque<OwnedFd>,
}

/// One end of a channel between two processes.
#[derive(Debug)]
pub struct Channel {
    socket: OwnedFd,
    deadline: Mono,
    /// Frames that came while a send waited. `None`: nothing is read then.
    inbox: Option<VecDeque<Frame>>,
}

impl Channel {
    /// Over a non-blocking stream socket.
    pub fn new(socket: OwnedFd, limit: Duration) -> Channel {
        let mut channel = Channel {
            socket,
            deadline: Mono(0),
            inbox: None,
        };
        channel.allow(limit);
        channel
    }

    /// Everything from now on must be over by then.
    pub fn allow(&mut self, limit: Duration) {
        let nanos = clock::nanos(limit);
        self.deadline = clock::mono().after(nanos);
    }

    /// From now on a send that must wait keeps the frames that come meanwhile. Where both sides speak at once, exactly one
    /// must do so, or each may wait for the other.
    pub fn read_while_sending(&mut self) {
        self.inbox.get_or_insert_default();
    }

    /// Says who we are.
    ///
    /// # Errors
    /// [`ChannelError`].
    pub fn send_hello(&mut self) -> Result<(), ChannelError> {
        self.send(Kind::Hello, &hello(), &[])
    }

    /// Hears who the other one is, and what it can do.
    ///
    /// # Errors
    /// It is none of us, of another version, or too old.
    pub fn expect_hello(&mut self) -> Result<Features, ChannelError> {
        let hello = self.expect(Kind::Hello)?;
        Ok(check_hello(&hello.payload)?)
    }

    /// Sends a frame.
    ///
    /// # Errors
    /// Parts of it may have been sent: there is nothing more to be said then.
    pub fn send(
        &mut self,
        kind: Kind,
        payload: &[u8],
        descriptors: &[BorrowedFd<'_>],
    ) -> Result<(), ChannelError> {
        let head = Head {
            kind,
            descriptors: descriptors.len(),
            length: payload.len(),
        };
        let head = head.encode().ok_or(ChannelError::TooLarge)?;
        let mut descriptors = descriptors;
        let mut sent = 0;
        while sent < HEAD + payload.len() {
            let head = &head[sent.min(HEAD)..];
            let rest = &payload[sent.saturating_sub(HEAD)..];
            let slices = [IoSlice::new(head), IoSlice::new(rest)];
            match descriptors::send(self.socket.as_fd(), &slices, descriptors, None) {
                Ok(count) => {
                    sent += count;
                    // They go with the first bytes.
                    descriptors = &[];
                }
                Err(Errno::EAGAIN) => self.wait_for_room()?,
                Err(Errno::ETOOMANYREFS) => {
                    self.in_time()?;
                    clock::sleep_until(clock::mono().after(CROWDED_PAUSE));
                }
                Err(Errno::EINTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// Whether the other process has read all that was sent. False if the kernel does not say.
    pub fn is_all_received(&self) -> bool {
        send_queue(self.socket.as_fd()) == Some(0)
    }

    /// The next frame.
    ///
    /// # Errors
    /// [`ChannelError::Refused`] too, whenever that comes.
    pub fn receive(&mut self) -> Result<Frame, ChannelError> {
        let kept = self.inbox.as_mut().and_then(VecDeque::pop_front);
        kept.map_or_else(|| self.read_frame(), Ok)
    }

    fn wait_for_room(&mut self) -> Result<(), ChannelError> {
        if self.inbox.is_none() {
            return self.wait(PollFlags::POLLOUT);
        }
        self.wait(PollFlags::POLLOUT | PollFlags::POLLIN)?;
        if self.poll(PollFlags::POLLIN, Duration::ZERO)? {
            let frame = self.read_frame()?;
            self.inbox.get_or_insert_default().push_back(frame);
        }
        Ok(())
    }

    fn read_frame(&mut self) -> Result<Frame, ChannelError> {
        let mut descriptors = VecDeque::new();
        let mut head = [0; HEAD];
        self.fill(&mut head, &mut descriptors)?;
        let head = Head::decode(head)?;
        let mut payload = Secret::new(vec![0; head.length]);
        self.fill(&mut payload, &mut descriptors)?;
        if descriptors.len() != head.descriptors {
            // The kernel drops those that are more than this process may have.
            return Err(ChannelError::Io(Errno::EMFILE.into()));
        }
        if head.kind == Kind::Refused {
            let why = String::from_utf8_lossy(&payload).into_owned();
            return Err(ChannelError::Refused(decode_text(&why)));
        }
        Ok(Frame {
            kind: head.kind,
            payload,
            descriptors,
        })
    }

    /// The next frame, which must be of this kind.
    ///
    /// # Errors
    /// [`ChannelError`].
    pub fn expect(&mut self, kind: Kind) -> Result<Frame, ChannelError> {
        let frame = self.receive()?;
        if frame.kind == kind {
            Ok(frame)
        } else {
            Err(ChannelError::OutOfTurn(frame.kind))
        }
    }

    /// Waits for a frame, or for the other one's end, for at most so long. Returns whether there is something.
    ///
    /// # Errors
    /// The kernel refuses to wait.
    pub fn has_more(&mut self, limit: Duration) -> Result<bool, ChannelError> {
        Ok(self.inbox.as_ref().is_some_and(|it| !it.is_empty())
            || self.poll(PollFlags::POLLIN, limit)?)
    }

    /// Waits until the socket or `other` can be read, for at most so long.
    ///
    /// # Errors
    /// The kernel refuses to wait.
    pub fn wait_beside(
        &self,
        other: Option<BorrowedFd<'_>>,
        limit: Duration,
    ) -> Result<(), ChannelError> {
        let fds = other.into_iter().chain([self.socket.as_fd()]);
        let mut fds = Vec::from_iter(fds.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
        match poll(
            &mut fds,
            PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX),
        ) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    fn fill(
        &mut self,
        mut buffer: &mut [u8],
        descriptors: &mut VecDeque<OwnedFd>,
    ) -> Result<(), ChannelError> {
        let mut space = nix::cmsg_space!([RawFd; MAX_DESCRIPTORS]);
        while !buffer.is_empty() {
            let socket = self.socket.as_fd();
            let count = match descriptors::receive(socket, buffer, &mut space, descriptors) {
                Ok(count) => count,
                Err(Errno::EAGAIN) => {
                    self.wait(PollFlags::POLLIN)?;
                    continue;
                }
                Err(Errno::EINTR) => continue,
                Err(errno) => return Err(errno.into()),
            };
            if count == 0 {
                return Err(ChannelError::Ended);
            }
            buffer = &mut buffer[count..];
        }
        Ok(())
    }

    fn in_time(&self) -> Result<u64, ChannelError> {
        match self.deadline.since(clock::mono()) {
            0 => Err(ChannelError::TooLate),
            left => Ok(left),
        }
    }

    fn wait(&self, what: PollFlags) -> Result<(), ChannelError> {
        let left = Duration::from_nanos(self.in_time()?);
        self.poll(what, left.min(POLL)).map(drop)
    }

    fn poll(&self, what: PollFlags, limit: Duration) -> Result<bool, ChannelError> {
        let limit = limit.as_nanos().div_ceil(1_000_000);
        let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX);
        match wait(&self.socket, what, limit) {
            Err(Errno::EINTR) => Ok(false),
            done => Ok(done?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use super::*;

    const SOON: Duration = Duration::from_secs(60);

    fn pair() -> (Channel, Channel) {
        let (a, b) = UnixStream::pair().unwrap();
        a.set_nonblocking(true).unwrap();
        b.set_nonblocking(true).unwrap();
        (Channel::new(a.into(), SOON), Channel::new(b.into(), SOON))
    }

    /// Frames and descriptors arrive in order and together, however much is on the way.
    #[test]
    fn frames_keep_their_descriptors() {
        let (mut old, mut new) = pair();
        let sender = std::thread::spawn(move || {
            for n in 0..2_000_usize {
                let (mut writer, reader) = UnixStream::pair().unwrap();
                writer.write_all(&n.to_le_bytes()).unwrap();
                let payload = vec![n as u8; (n * 7919) % 5_000];
                let fds = [reader.as_fd(), writer.as_fd()];
                old.send(Kind::Relay, &payload, &fds[..n % 3]).unwrap();
            }
            old.send(Kind::State, &vec![9; 3 << 20], &[]).unwrap();
        });
        for n in 0..2_000_usize {
            let mut frame = new.expect(Kind::Relay).unwrap();
            assert!(frame.payload.iter().all(|&byte| byte == n as u8));
            assert_eq!(frame.payload.len(), (n * 7919) % 5_000);
            assert_eq!(frame.descriptors.len(), n % 3);
            if let Some(reader) = frame.descriptors.pop_front() {
                let mut number = [0; 8];
                UnixStream::from(reader).read_exact(&mut number).unwrap();
                assert_eq!(usize::from_le_bytes(number), n);
            }
        }
        assert_eq!(new.expect(Kind::State).unwrap().payload.len(), 3 << 20);
        sender.join().unwrap();
        assert!(matches!(new.receive(), Err(ChannelError::Ended)));
    }

    #[test]
    fn the_sender_sees_when_its_last_frame_is_received() {
        let (mut old, mut new) = pair();
        for _ in 0..2 {
            old.send(Kind::State, b"state", &[]).unwrap();
        }
        for _ in 0..2 {
            assert!(!old.is_all_received());
            new.expect(Kind::State).unwrap();
        }
        assert!(old.is_all_received());
    }

    #[test]
    fn both_sides_may_send_more_than_the_socket_holds() {
        let (mut old, mut new) = pair();
        old.read_while_sending();
        let echo = std::thread::spawn(move || {
            for _ in 0..5_000 {
                let question = new.expect(Kind::MailboxQuestion).unwrap();
                new.send(Kind::MailboxAnswer, &question.payload, &[])
                    .unwrap();
            }
            new
        });
        for number in 0..5_000_u32 {
            old.send(Kind::MailboxQuestion, &number.to_le_bytes(), &[])
                .unwrap();
        }
        for number in 0..5_000_u32 {
            assert_eq!(
                **old.expect(Kind::MailboxAnswer).unwrap().payload,
                number.to_le_bytes()
            );
        }
        echo.join().unwrap();
    }

    #[test]
    fn whoever_is_silent_is_not_waited_for_for_ever() {
        let (mut old, new) = pair();
        old.allow(Duration::from_millis(20));
        assert!(matches!(old.receive(), Err(ChannelError::TooLate)));
        // Nobody reads: it does not fit.
        let sent = old.send(Kind::State, &vec![0; 8 << 20], &[]);
        assert!(matches!(sent, Err(ChannelError::TooLate)), "{sent:?}");
        drop(new);
        old.allow(SOON);
        assert!(matches!(old.send_hello(), Err(ChannelError::Ended)));
    }

    #[test]
    fn a_refusal_is_heard_whatever_was_expected() {
        let (mut old, mut new) = pair();
        old.send_hello().unwrap();
        new.expect_hello().unwrap();
        new.send(Kind::Refused, b"other listeners", &[]).unwrap();
        let Err(ChannelError::Refused(why)) = old.expect(Kind::Willing) else {
            panic!("not refused");
        };
        assert_eq!(why, "other listeners");
        new.send(Kind::Taken, b"", &[]).unwrap();
        let error = old.expect(Kind::Willing).unwrap_err();
        assert!(matches!(error, ChannelError::OutOfTurn(Kind::Taken)));
    }
}
