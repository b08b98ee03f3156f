//! The TLS record layer in memory. Tests have the numbers of their rules in `docs/protocol/tls-records.md`.

mod export;
mod link;
mod receiving;
mod rig;
mod sending;
mod switch;

/// The fuzz target `tls_records`, with the same inputs each time.
#[test]
fn any_records_mean_the_same_as_to_rustls() {
    const COUNT: usize = 1000;
    // Xorshift, so that no version of a library changes the inputs.
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut byte = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 16) as u8
    };
    let mut input = |length| (0..length).map(|_| byte()).collect::<Vec<u8>>();
    let survivors = (0..COUNT)
        .filter(|at| rig::beside_rustls(&input(10 + at % 70)))
        .count();
    // Both verdicts must be frequent, or the inputs prove little.
    assert!(
        (COUNT / 5..COUNT * 4 / 5).contains(&survivors),
        "{survivors}"
    );
}
