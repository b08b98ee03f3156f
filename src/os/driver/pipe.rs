//! Moves bytes from one socket to another without a copy.

use std::io::{self, PipeReader, PipeWriter, Read as _};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use homing_wire::wiping::Secret;
use nix::fcntl::{FcntlArg, fcntl};

/// What the pipe is asked to hold, in bytes. An unprivileged process may have 1 MiB.
const SIZE: i32 = 1 << 20;

/// One driver's pipe, made at its first use. It is empty between two calls, so no session owns it.
#[derive(Default)]
pub(super) struct Pipe(Option<(PipeReader, PipeWriter)>);

/// What has left a socket.
#[derive(Default)]
pub(super) struct Spliced {
    /// The number of bytes spliced. Zero: nothing was there, or there is no pipe. A plain read finds the reason.
    pub count: usize,
    /// The last of the spliced bytes, which the other socket has not taken.
    pub rest: Secret,
}

impl Pipe {
    /// Takes at most `most` bytes. Neither socket may block.
    pub fn pass(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, most: usize) -> Spliced {
        if self.0.is_none() {
            // The usual size does too, with more calls.
            let enlarge =
                |(pipe, _): &(PipeReader, _)| _ = fcntl(pipe, FcntlArg::F_SETPIPE_SZ(SIZE));
            self.0 = io::pipe().ok().inspect(enlarge);
        }
        let Some((reader, writer)) = &mut self.0 else {
            return Spliced::default();
        };
        let count = splice(from, writer.as_fd(), most);
        let mut rest = Secret::new(vec![0; count - splice(reader.as_fd(), to, count)]);
        // Going on would give these bytes to another session.
        reader
            .read_exact(&mut rest)
            .expect("the pipe holds the rest");
        Spliced { count, rest }
    }
}

/// Returns how many bytes have moved. An error moves none.
fn splice(from: BorrowedFd<'_>, to: BorrowedFd<'_>, most: usize) -> usize {
    let (from, to, no_offset) = (from.as_raw_fd(), to.as_raw_fd(), std::ptr::null_mut());
    // SAFETY: both descriptors are open, and no memory is named.
    let count = unsafe {
        libc::splice(
            from,
            no_offset,
            to,
            no_offset,
            most,
            libc::SPLICE_F_NONBLOCK,
        )
    };
    usize::try_from(count).unwrap_or(0)
}
