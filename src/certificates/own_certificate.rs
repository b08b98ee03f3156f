//! The certificate that Homing signs itself while the settings have none. It stays the same: who has accepted it once is not
//! asked again after a restart or an upgrade.

use std::fs;
use std::io;
use std::path::Path;

use homing_os::clock;
use homing_tls::chain::Chain;
use homing_tls::pem;
use rustls::pki_types::ServerName;
use zeroize::Zeroizing;

use crate::certificate_set::{CertificateSet, ChainJudge, Place, Roots, Survey};
use homing_os::store::StoredFile;

/// A certificate and its key.
pub type Pem = Zeroizing<String>;

/// One for `name`, and its PEM: that of `file`, else the `restored` one, else a new one. It is left in `file`.
///
/// # Errors
/// Out of random numbers.
pub fn own_certificate(
    name: &str,
    file: Option<&StoredFile>,
    restored: Option<Pem>,
) -> Result<(CertificateSet, Pem), rcgen::Error> {
    // No certificate is for a host name such as `12345`.
    let is_name = matches!(ServerName::try_from(name), Ok(ServerName::DnsName(_)));
    let name = if is_name { name } else { "localhost" };
    let file = match file.map(|file| read(name, file.path())) {
        Some(Ok(Some(kept))) => return Ok(kept),
        Some(Err(error)) => {
            let file = file.map_or(Path::new(""), StoredFile::path).display();
            tracing::warn!("{file}: {error}: until a restart clients see another certificate");
            None
        }
        _ => file,
    };
    let pem = match restored.filter(|pem| set_of(Path::new(""), pem).is_for(name)) {
        Some(pem) => pem,
        None => {
            // Every client has this curve, and it signs several times as fast as P-384.
            let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
            let certificate =
                rcgen::CertificateParams::new([name.to_owned()])?.self_signed(&key)?;
            let key = pem::of_key(key.serialized_der());
            Zeroizing::new(pem::of_certificate(certificate.der()) + &key)
        }
    };
    if let Some(file) = file
        && let Err(error) = file.write(pem.as_bytes())
    {
        tracing::warn!("{file}: {error}: after a restart clients see another certificate");
    }
    Ok((
        set_of(file.map_or(Path::new(""), StoredFile::path), &pem),
        pem,
    ))
}

/// Reads the saved certificate. `None`: there is none, or it is for another name.
fn read(name: &str, file: &Path) -> io::Result<Option<(CertificateSet, Pem)>> {
    let pem = match fs::read(file) {
        Ok(pem) => Zeroizing::new(pem),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let pem = std::str::from_utf8(&pem).unwrap_or_default();
    let set = set_of(file, pem);
    Ok(set.is_for(name).then(|| (set, Pem::new(pem.to_owned()))))
}

fn set_of(file: &Path, pem: &str) -> CertificateSet {
    let mut set = CertificateSet::default();
    if let Ok(chain) = Chain::of(file.display(), pem.as_bytes(), pem.as_bytes()) {
        let place = Place {
            source: 0,
            file: file.into(),
        };
        let certificate = ChainJudge::trusting(Roots::none).resident(&place, chain);
        set.update(place, 0, Ok(certificate), clock::real());
        set.use_survey(Survey::of(&set, clock::real()));
    }
    set
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use homing_os::store::{FileKind, Store};

    use super::*;

    fn own_certificate(name: &str, file: Option<&Path>) -> Result<CertificateSet, rcgen::Error> {
        let store = file.map(|file| Store::at(file.with_extension("")));
        let file = store.map(|store| store.file(FileKind::OWN_CERTIFICATE));
        super::own_certificate(name, file.as_ref(), None).map(|(set, _)| set)
    }

    #[test]
    fn a_restored_one_serves_only_for_its_name() {
        let pem = |name, restored| super::own_certificate(name, None, restored).unwrap().1;
        let first = pem("mail.example.org", None);
        assert!(pem("mail.example.org", Some(first.clone())) == first);
        assert!(pem("imap.example.org", Some(first.clone())) != first);
    }

    #[test]
    fn the_certificate_of_a_release_stays_in_use() {
        let released = include_str!("../../tests/golden/state/state.pem");
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("state.pem");
        fs::write(&file, released).unwrap();
        let set = own_certificate("mail.example.org", Some(&file)).unwrap();
        assert!(set.is_for("mail.example.org"));
        assert_eq!(fs::read_to_string(&file).unwrap(), released);
    }

    #[test]
    fn it_stays_until_the_machine_has_another_name() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("homing.pem");
        let made = |name: &str| {
            let set = own_certificate(name, Some(&file)).unwrap();
            assert!(set.is_for(name));
            fs::read_to_string(&file).unwrap()
        };
        let first = made("mail.example.org");
        let mode = fs::metadata(&file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(made("mail.example.org"), first);
        assert_ne!(made("imap.example.org"), first);
        for odd in ["12345", "10.0.0.1", "web-"] {
            let set = || own_certificate(odd, Some(&file)).unwrap();
            assert!(set().is_for("localhost"), "{odd}");
            let kept = fs::read_to_string(&file).unwrap();
            set();
            assert_eq!(fs::read_to_string(&file).unwrap(), kept, "{odd}");
        }
        fs::write(&file, "not a certificate").unwrap();
        assert!(made("imap.example.org").starts_with("-----BEGIN"));
        // One that cannot be read stays.
        fs::remove_file(&file).unwrap();
        fs::create_dir(&file).unwrap();
        assert!(own_certificate("a", Some(&file)).is_ok());
        assert!(file.is_dir());
        let nowhere = dir.path().join("missing/homing.pem");
        assert!(own_certificate("a", Some(&nowhere)).is_ok());
        assert!(own_certificate("a", None).is_ok());
    }
}
