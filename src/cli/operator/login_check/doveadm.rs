//! The test of the backends' doveadm ports. The proxy logs in there, since it has the passwords and the source address.

use super::logins::Logins;
use super::verdict::Verdict;
use crate::operator::failure::Failure;
use homing_api::probe::ProbeDoveadm;
use homing_wire::words::counted;

/// Prints a line for each port that fails, and one for all others. Nothing if no port is configured.
pub(super) fn test(logins: &mut Logins<'_>) -> Result<(), Failure> {
    if !logins.admin.features()?.guards_backends {
        return Ok(());
    }
    let ports = match logins.admin.call(ProbeDoveadm {})? {
        Ok(ports) => ports.items,
        Err(error) => return logins.report(Verdict::Unknown, &format!("doveadm: {error}")),
    };
    let mut passed = 0_usize;
    for port in ports {
        match port.error {
            None => passed += 1,
            Some(error) => {
                let (backend, port) = (port.address, port.port);
                let text =
                    format!("doveadm at backend {backend}, port {port}: kicks would fail: {error}");
                logins.report(Verdict::Failed, &text)?;
            }
        }
    }
    if passed == 0 {
        return Ok(());
    }
    let text = format!(
        "doveadm: the proxy logs in at {}",
        counted(passed, "backend")
    );
    logins.report(Verdict::Passed, &text)
}
