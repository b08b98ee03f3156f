//! The file in which `homing backend trust` pins the keys of backends.
//!
//! A line has a backend, as an address or as `name:HOST`, and the fingerprint of a key. A backend may have several
//! lines. `#` begins a comment.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use homing_tls::pin::{InvalidPin, KeyPin};
use homing_tls::trust::{TrustFileError, read_bytes};
use homing_wire::identity::BackendId;
use homing_wire::text::plain;

use super::SetupError;
use crate::tier::health::one_backend;

/// Room for several keys of each of 10,000 backends.
const MAX_BYTES: usize = 8 << 20;

/// The pinned keys of each backend.
pub type Pins = BTreeMap<BackendId, Vec<KeyPin>>;

/// What is wrong with a line, by its number.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("line {0}: a line has a backend and a fingerprint")]
    Fields(usize),
    #[error("line {0}: {1}; a backend is an address or name:HOST")]
    Backend(usize, String),
    #[error("line {0}: {1}")]
    Pin(usize, InvalidPin),
}

/// The file of pins that belongs to a configuration file: `homing.pins` beside `homing.toml`.
pub fn pin_file_beside(config_file: &Path) -> Option<PathBuf> {
    let file = std::path::absolute(config_file).ok()?;
    Some(file.with_extension("pins"))
}

/// Reads a file of pins. One that does not exist has none, and nor has one in a folder that this user cannot enter: root
/// may start Homing with a configuration there.
///
/// # Errors
/// The file cannot be read, or has a wrong line.
pub fn read_pins(file: &Path) -> Result<Pins, SetupError> {
    const WHAT: &str = "the file of pins";
    let bytes = match read_bytes(file, MAX_BYTES) {
        Err(TrustFileError::Io(_)) if is_out_of_sight(file) => return Ok(Pins::new()),
        other => other.map_err(|error| SetupError::file(WHAT, file, error))?,
    };
    let text = plain(&bytes).map_err(|fault| SetupError::file(WHAT, file, fault))?;
    parse(&String::from_utf8_lossy(text)).map_err(|error| SetupError::file(WHAT, file, error))
}

fn is_out_of_sight(file: &Path) -> bool {
    let kind = file.metadata().err().map(|error| error.kind());
    matches!(
        kind,
        Some(ErrorKind::NotFound | ErrorKind::PermissionDenied)
    )
}

fn parse(text: &str) -> Result<Pins, LineError> {
    let mut pins = Pins::new();
    for (number, line) in (1..).zip(text.lines()) {
        let content = line.split_once('#').map_or(line, |(content, _)| content);
        match Vec::from_iter(content.split_whitespace())[..] {
            [] => {}
            [backend, pin] => {
                let backend =
                    one_backend(backend).map_err(|error| LineError::Backend(number, error.what))?;
                let pin = pin.parse().map_err(|error| LineError::Pin(number, error))?;
                pins.entry(backend).or_default().push(pin);
            }
            _ => return Err(LineError::Fields(number)),
        }
    }
    Ok(pins)
}

#[test]
fn the_recorded_file_is_read_and_a_wrong_line_is_named() {
    let golden = include_str!("../../../tests/golden/homing.pins");
    let pins = parse(golden).unwrap();
    let named = BackendId::of_name(&"store-1.example.org".parse().unwrap());
    let ids = [
        "10.2.0.11".parse().unwrap(),
        "2001:db8::12".parse().unwrap(),
        named,
    ];
    assert_eq!((ids.map(|id| pins[&id].len()), pins.len()), ([2, 1, 1], 3));
    let pin = pins[&named][0];
    assert!(golden.contains(&format!("name:store-1.example.org {pin}\n")));
    for (line, cause) in [
        ("10.2.0.11".to_owned(), "line 2: a line has"),
        (format!("10.2.0.0/24 {pin}"), "line 2: Invalid address"),
        ("10.2.0.11 sha256:00".to_owned(), "line 2: a fingerprint is"),
    ] {
        let error = parse(&format!("# Pins\n{line}\n")).unwrap_err().to_string();
        assert!(error.starts_with(cause), "{error}");
    }
}
