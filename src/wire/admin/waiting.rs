//! The line that a proxy sends in place of its greeting, while its start waits for the network.

const WORD: &str = "HOMING-WAITING\t";
/// Most bytes of the causes. A client takes longer lines for a fault.
const MAX_CAUSES: usize = 2000;

/// The line for these causes, which have no control character.
pub fn waiting_line(causes: &str) -> String {
    format!(
        "{WORD}{}\n",
        &causes[..causes.floor_char_boundary(MAX_CAUSES)]
    )
}

/// The causes in a first line without its end. `None`: it is another line.
pub fn waiting_causes(line: &[u8]) -> Option<&[u8]> {
    line.strip_prefix(WORD.as_bytes())
}
