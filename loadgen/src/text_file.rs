//! Text files of users, read whole: never more than a limit, and as an editor has saved them.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use homing_wire::text::TextReader;

/// Reads a file. Errors: in words, without the file's name.
pub(crate) fn read(path: &Path, max: u64) -> Result<String, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(TextReader::new)
        .and_then(|text| text.take(max + 1).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > max {
        return Err(format!("more than {max} bytes"));
    }
    String::from_utf8(bytes).map_err(|_| "not UTF-8".to_owned())
}
