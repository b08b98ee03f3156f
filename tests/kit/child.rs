//! A test that runs itself again as a child process: in namespaces, or in the role of another program.
//!
//! The child runs the same test function, and sees in its environment that it is the child. So a child program needs no
//! `#[test]` of its own, which would pass without doing anything.

use std::process::{Command, Stdio};
use std::{env, thread};

/// Set in the child of [`pass_alone`] or [`pass_in_namespaces`].
const INSIDE: &str = "HOMING_TEST_INSIDE";

/// The program and the arguments that run the calling test alone. Call it on the test's own thread, which has its name.
pub fn command_line() -> [String; 4] {
    let program = env::current_exe().expect("this program");
    let thread = thread::current();
    let test = thread.name().filter(|name| *name != "main");
    let test = test.expect("the thread of a test");
    let program = program.to_str().expect("a path in UTF-8");
    [program, "--exact", test, "--nocapture"].map(str::to_owned)
}

/// Whether this process is the child of [`pass_alone`] or [`pass_in_namespaces`].
pub fn is_inside() -> bool {
    env::var_os(INSIDE).is_some()
}

/// Runs the calling test again in a process of its own, and panics unless it passes there.
pub fn pass_alone() {
    let [program, arguments @ ..] = command_line();
    pass(Command::new(program).args(arguments));
}

/// As [`pass_alone`], in namespaces. `unshare` has the arguments of that program: its options, and a command that ends
/// by executing its further arguments.
pub fn pass_in_namespaces(unshare: &[&str], environment: &[(&str, &str)]) {
    let mut command = Command::new("setpriv");
    // The child must not outlive this thread, which waits for it.
    command.args(["--pdeathsig", "KILL", "unshare"]);
    command.args(unshare).args(command_line());
    pass(command.envs(environment.iter().copied()));
}

fn pass(command: &mut Command) {
    let output = command.env(INSIDE, "1").stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    let passed = output.status.success() && out.contains("ok. 1 passed");
    assert!(passed, "{out}\n{err}");
}

/// [`pass_in_namespaces`], in a network that has only a loopback interface.
pub fn pass_in_own_network() {
    let script = "ip link set lo up && exec \"$@\"";
    pass_in_namespaces(&["--net", "sh", "-c", script, "sh"], &[]);
}
