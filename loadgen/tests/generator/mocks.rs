//! Running mock backends, and the command line beside them.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::Value;
use tempfile::TempDir;

pub struct Mocks {
    process: Child,
    directory: TempDir,
    /// The first three bytes of the backends' addresses, which no other process of the tests has.
    network: String,
    port: u16,
}

impl Mocks {
    /// Starts the backends 1 to `count`.
    pub fn start(kind: &str, count: u8, options: &str) -> Self {
        static NEXT_PORT: AtomicU16 = AtomicU16::new(21_143);
        let port = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
        let [.., high, low] = std::process::id().to_be_bytes();
        let network = format!("127.{}.{low}", high | 128);
        let directory = tempfile::tempdir().unwrap();
        let mut process = Command::new(env!("CARGO_BIN_EXE_loadgen"))
            .args(["mock-backends", "--control", "control", "--listen"])
            .arg(format!("{kind}:{network}.1-{network}.{count}:{port}"))
            .args(options.split_whitespace())
            .current_dir(&directory)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let mocks = Self {
            process,
            directory,
            network,
            port,
        };
        assert_eq!(output.lines().next().unwrap().unwrap(), "ready");
        mocks
    }

    pub fn address(&self, backend: u8) -> String {
        format!("{}.{backend}:{}", self.network, self.port)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn json(&self, name: &str) -> Value {
        serde_json::from_slice(&std::fs::read(self.path(name)).unwrap()).unwrap()
    }

    /// Runs `loadgen ARGUMENTS` by a shell that knows `$NET` and `$PORT`, expects `status`, and returns the output.
    #[track_caller]
    pub fn loadgen(&self, status: i32, arguments: &str) -> String {
        let output = Command::new("sh")
            .args(["-c", &format!("\"$LOADGEN\" {arguments} 2>&1")])
            .env("LOADGEN", env!("CARGO_BIN_EXE_loadgen"))
            .env("NET", &self.network)
            .env("PORT", self.port.to_string())
            .current_dir(&self.directory)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(status), "{arguments}\n{text}");
        text
    }
}

impl Drop for Mocks {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The shell command for a `fault` of the first backend.
pub fn fault(action: &str) -> String {
    format!("\"$LOADGEN\" mock-control control {action} $NET.1")
}

/// A result's group of this name.
pub fn group<'a>(result: &'a Value, name: &str) -> &'a Value {
    let mut groups = result["groups"].as_array().unwrap().iter();
    groups.find(|group| group["name"] == name).expect(name)
}

/// A percentile of a group, or of the recovery, in seconds.
pub fn seconds(figures: &Value, percentile: &str) -> f64 {
    figures["latency"][percentile].as_f64().unwrap() / 1e6
}
