//! Ages a running proxy, or steps its date as NTP does.
//!
//! libfaketime cannot do that: it reads its file again in threads that the sandbox confines.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::standalone::homing::run;

pub const DAY: i64 = 24 * 3600;
/// Just past the overflow in glommio's scheduler, past its preemption timer, and ten years.
pub const AGES: [i64; 3] = [51 * DAY, 500 * DAY, 3653 * DAY];

/// The places of the two offsets in the file.
const DATE: u64 = 0;
const UPTIME: u64 = 8;

/// The clocks of all processes that are started with it. They begin as those of the machine.
pub struct ShiftedClocks {
    folder: TempDir,
    offsets: File,
}

impl ShiftedClocks {
    pub fn new() -> ShiftedClocks {
        let folder = tempfile::tempdir().unwrap();
        let offsets = File::create_new(folder.path().join("offsets")).unwrap();
        offsets.set_len(16).unwrap();
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", "-O1", "-o", "clocks.so"]);
        compile.args([
            concat!(env!("CARGO_MANIFEST_DIR"), "/shifted_clocks.c"),
            "-ldl",
        ]);
        compile.current_dir(&folder);
        let (status, _, errors) = run(compile);
        assert_eq!(status, 0, "{errors}");
        // An upgrade starts the next process without root.
        for name in ["", "offsets", "clocks.so"] {
            fs::set_permissions(folder.path().join(name), Permissions::from_mode(0o755)).unwrap();
        }
        ShiftedClocks { folder, offsets }
    }

    fn environment(&self) -> [(&'static str, PathBuf); 2] {
        [
            ("LD_PRELOAD", self.folder.path().join("clocks.so")),
            ("SHIFTED_CLOCKS", self.folder.path().join("offsets")),
        ]
    }

    /// Gives a command these clocks.
    pub fn apply(&self, mut command: Command) -> Command {
        command.envs(self.environment());
        command
    }

    /// The first words of a command line that has these clocks.
    pub fn launcher(&self) -> Vec<String> {
        let variables = self
            .environment()
            .map(|(name, path)| format!("{name}={}", path.display()));
        [&["env".to_owned()][..], &variables].concat()
    }

    /// Lets `seconds` pass on all clocks.
    pub fn age(&self, seconds: i64) {
        self.add(UPTIME, seconds);
    }

    /// Changes the date alone.
    pub fn step_date(&self, seconds: i64) {
        self.add(DATE, seconds);
    }

    fn add(&self, place: u64, seconds: i64) {
        let mut bytes = [0; 8];
        self.offsets.read_exact_at(&mut bytes, place).unwrap();
        let sum = i64::from_ne_bytes(bytes) + seconds;
        self.offsets
            .write_all_at(&sum.to_ne_bytes(), place)
            .unwrap();
    }
}
