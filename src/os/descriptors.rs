//! Descriptors that go from process to process, with bytes over a unix socket.

use std::io::{IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, UnixAddr, recvmsg, sendmsg};

/// Sends bytes, and descriptors with the first of them, without waiting. `to`: for a socket that is not connected. Returns
/// how many bytes that were.
pub fn send(
    socket: BorrowedFd<'_>,
    bytes: &[IoSlice<'_>],
    fds: &[BorrowedFd<'_>],
    to: Option<&UnixAddr>,
) -> Result<usize, Errno> {
    let fds: Vec<RawFd> = fds.iter().map(AsRawFd::as_raw_fd).collect();
    let rights = [ControlMessage::ScmRights(&fds)];
    let rights = if fds.is_empty() { &[] } else { &rights[..] };
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
    sendmsg(socket.as_raw_fd(), bytes, rights, flags, to)
}

/// Takes what is there, without waiting. `space`: of `nix::cmsg_space!`, for as many descriptors as may come. Returns how
/// many bytes came.
pub fn receive(
    socket: BorrowedFd<'_>,
    bytes: &mut [u8],
    space: &mut [u8],
    fds: &mut impl Extend<OwnedFd>,
) -> Result<usize, Errno> {
    let mut bytes = [IoSliceMut::new(bytes)];
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<UnixAddr>(socket.as_raw_fd(), &mut bytes, Some(space), flags)?;
    for control in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(came) = control {
            // SAFETY: the kernel has just made them for this process; each is taken once.
            let own = |fd| unsafe { OwnedFd::from_raw_fd(fd) };
            fds.extend(came.into_iter().map(own));
        }
    }
    Ok(message.bytes)
}
