//! Finds the place of the program under test. Cargo gives `CARGO_BIN_EXE_homing` to test programs, not to libraries.

use std::path::PathBuf;

fn main() {
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    // OUT_DIR lies below target/PROFILE/build.
    let build = out.ancestors().find(|folder| folder.ends_with("build"));
    let program = build.expect("a folder `build`").with_file_name("homing");
    println!("cargo::rustc-env=HOMING_PROGRAM={}", program.display());
    // By its absolute path: with a relative one the copy of a source tree would test the program of the original.
    let source = std::env::var("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR");
    println!("cargo::rerun-if-changed={source}/build.rs");
}
