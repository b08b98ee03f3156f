//! The parts that need no master; tests/interop/director/dovecot_master/mod.rs has a real one.

use std::io::Read;

use super::*;

#[test]
fn status_is_told_at_once_at_zero_and_else_once_a_second() {
    let (mut reader, writer) = std::io::pipe().unwrap();
    let mut reporter = StatusReporter::new(writer.into(), 7, 10);
    let at = Duration::from_millis;
    let mut read = || {
        let mut bytes = [0; 12];
        reader.read_exact(&mut bytes).unwrap();
        assert_eq!(&bytes[..4], std::process::id().to_ne_bytes());
        assert_eq!(&bytes[4..8], 7u32.to_ne_bytes());
        u32::from_ne_bytes(bytes[8..].try_into().unwrap())
    };
    assert_eq!(reporter.update(0, at(0)), Ok(None));
    assert_eq!(read(), 10);
    assert_eq!(reporter.update(0, at(10)), Ok(None));
    assert_eq!(reporter.update(3, at(400)), Ok(Some(at(600))));
    assert_eq!(reporter.update(4, at(1000)), Ok(None));
    assert_eq!(read(), 6);
    assert_eq!(reporter.update(10, at(1001)), Ok(None));
    assert_eq!(read(), 0);
    assert_eq!(reporter.update(12, at(1002)), Ok(None));
    assert_eq!(reporter.update(9, at(1003)), Ok(None));
    assert_eq!(read(), 1);
    drop(reader);
    assert_eq!(reporter.update(0, at(9000)), Err(Errno::EPIPE));
}
