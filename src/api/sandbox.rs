//! Which layers of the sandbox are in force.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Asks for the state of the sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowSandbox {}

/// What confines the threads that read from the network.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Sandbox {
    /// A process that serves by epoll has no layer `io_uring`.
    pub layers: Vec<SandboxLayer>,
}

/// One mechanism of the kernel.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SandboxLayer {
    /// `no_new_privs`, `landlock`, `seccomp` or `io_uring`.
    pub layer: String,
    /// The layer applies to all confined threads.
    pub in_force: bool,
    /// Why the layer does not apply; null: it is in force.
    pub why: Option<String>,
}
