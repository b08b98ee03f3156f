//! The operations that a driver's io_uring accepts. seccomp does not see them.

use io_uring::register::Restriction;
use io_uring::squeue::Flags;
use io_uring::{IoUring, opcode};

use super::{Layer, LayerError, starter};

/// All that the driver submits. The multishot forms have the same codes.
const OPERATIONS: [u8; 6] = [
    opcode::Accept::CODE,
    opcode::AsyncCancel::CODE,
    opcode::Connect::CODE,
    opcode::PollAdd::CODE,
    opcode::Recv::CODE,
    opcode::Send::CODE,
];

/// `IORING_REGISTER_ENABLE_RINGS`. With an empty list newer kernels would allow every registration.
const ENABLE_RINGS: u8 = 12;

/// Makes any other operation complete with EACCES, if the sandbox is enabled. The ring must still be disabled, and have
/// its buffers.
pub(crate) fn restrict(ring: &IoUring) {
    if !starter::is_running() {
        return;
    }
    let flags = Flags::BUFFER_SELECT | Flags::SKIP_SUCCESS;
    let mut allowed = Vec::from(OPERATIONS.map(Restriction::sqe_op));
    allowed.push(Restriction::sqe_flags_allowed(flags.bits()));
    allowed.push(Restriction::register_op(ENABLE_RINGS));
    let registered = ring.submitter().register_restrictions(&mut allowed);
    Layer::IoUring.apply(|| registered.map_err(LayerError::refused));
}
