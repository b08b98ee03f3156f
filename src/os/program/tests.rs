//! Programs under a watchdog, with real shells. `sessions` has the tests of flush scripts.

use std::fs;
use std::sync::Arc;

use parking_lot::Mutex;

use super::*;
use homing_kit::clock::{PATIENCE, wait_until};

fn shell(script: &str, limit: Duration) -> Invocation {
    Invocation {
        path: watchdog::SHELL.into(),
        arguments: vec!["-c".to_owned(), script.to_owned()],
        environment: vec![("PATH", SEARCH_PATH.to_owned())],
        until: clock::mono().after(clock::nanos(limit)),
    }
}

fn run(invocation: &Invocation) -> Result<(), String> {
    let handle = Arc::new(Mutex::new(Running::Nothing));
    let result = invocation.run_with_watchdog(&handle);
    result.map_err(|error| error.to_string())
}

#[test]
fn a_failure_names_the_program_its_status_and_its_output() {
    assert_eq!(run(&shell("exit 0", PATIENCE)), Ok(()));
    assert_eq!(
        run(&shell("echo no route; echo given up >&2; exit 3", PATIENCE)).unwrap_err(),
        "/bin/sh: exit status: 3: no route\\ngiven up"
    );
    let missing = Invocation {
        path: "/nowhere/fence".into(),
        ..shell("", PATIENCE)
    };
    let error = run(&missing).unwrap_err();
    assert!(error.starts_with("cannot run /nowhere/fence: No such file"));
}

#[test]
fn a_program_is_killed_at_its_time_limit_and_does_not_start_after_it() {
    let killed = Err("/bin/sh: killed at its time limit".to_owned());
    assert_eq!(run(&shell("sleep 600", Duration::from_millis(200))), killed);
    assert_eq!(run(&shell("exit 0", Duration::ZERO)), killed);
}

#[test]
fn no_child_outlives_the_program() {
    let error = run(&shell("sleep 600 & echo $!; exit 1", PATIENCE)).unwrap_err();
    let child = error.rsplit(' ').next().unwrap();
    assert!(child.parse::<u32>().is_ok(), "{error}");
    wait_until("the child has ended", PATIENCE, || {
        let status = fs::read_to_string(format!("/proc/{child}/status"));
        status.ok().is_none_or(|status| status.contains("zombie"))
    });
}

/// The test holds the handle, which stops the waiting thread between its read and its check of the exit status.
#[test]
fn output_that_comes_just_before_the_exit_is_kept() {
    let invocation = shell("sleep 0.5; echo no route; exit 3", PATIENCE);
    let (reader, writer) = io::pipe().unwrap();
    let child = invocation.spawn(None, writer).unwrap();
    let status = format!("/proc/{}/status", child.id());
    let handle = Arc::new(Mutex::new(Running::Program(Program::new(child, None))));
    std::thread::scope(|scope| {
        let held = handle.lock();
        let waiting = scope.spawn(|| invocation.wait(reader, &handle));
        wait_until("the exit", PATIENCE, || {
            fs::read_to_string(&status).unwrap().contains("zombie")
        });
        drop(held);
        let error = waiting.join().unwrap().unwrap_err();
        assert_eq!(error.to_string(), "/bin/sh: exit status: 3: no route");
    });
}
