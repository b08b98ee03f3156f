//! `homing proxy certificates DIR`: an authority of the ring's own, and a certificate for each proxy.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use zeroize::Zeroizing;

use crate::operator::Done;
use crate::operator::display::output::{self, Table, time};
use crate::operator::failure::{Failure, Outcome};
use homing_cluster::ring_tls::{Certificates, Subject};
use homing_core::Wall;
use homing_os::clock;
use homing_os::files::{self, Leftover};
use homing_settings::RingTls;
use homing_tls::pem;

/// The authority's name. It signs by its key; the name is only for people who look into a certificate.
const NAME: &str = "Homing ring";
/// The files of a named proxy begin with this, so that a host "ca" does not replace the CA.
const NAMED: &str = "name-";
const DAY: u64 = 86_400;
/// The authority lasts longer than anything that it signs.
const AUTHORITY_DAYS: u64 = 20 * 365;
/// Certificates that end within this time are renewed, seconds. Homing warns three weeks before the end.
const RENEWED: u64 = 30 * DAY;

/// Makes what is missing, and what was named.
pub(crate) fn run(dir: &Path, addresses: &[Subject], days: u32) -> Done {
    let now = clock::real();
    let proxies = match addresses.is_empty() {
        false => addresses.to_vec(),
        true => known(dir)?,
    };
    let authority = Authority::open(dir, now)?;
    let mut table = Table::new(&["director", "certificate@", "key@", "until@", "new"]);
    for proxy in &proxies {
        let files = authority.files(proxy);
        let ends = authority.end(&files, proxy, now);
        let lasts = ends.is_some_and(|ends| ends.0 > now.0 + RENEWED);
        let is_new = !lasts || !addresses.is_empty();
        if is_new {
            authority.give(&files, proxy, u64::from(days), now)?;
        }
        let ends = authority.end(&files, proxy, now).ok_or_else(|| {
            let (ca, key) = (files.ca.display(), authority.key_file.display());
            Failure::usage(format!(
                "{ca} is not the CA certificate of {key}, or not one that this command has made: sign with the tool \
                 that has made it, or give another directory"
            ))
        })?;
        let name = |path: &Path| path.file_name().unwrap_or_default().display().to_string();
        table.row([
            proxy.to_string(),
            name(&files.cert),
            name(&files.key),
            time(ends.0),
            if is_new { "yes" } else { "no" }.to_owned(),
        ]);
    }
    output::print(&table.render(output::terminal()))?;
    eprintln!(
        "Each proxy gets its certificate, its key and ca.pem, named by director_ring_tls_cert, _key and _ca. \
         ca.key stays here."
    );
    Ok(Outcome::default())
}

/// The proxies that have a certificate there.
fn known(dir: &Path) -> Result<Vec<Subject>, Failure> {
    let files = fs::read_dir(dir).map_err(|error| failed(dir, &error))?;
    let proxy = |file: fs::DirEntry| {
        let name = file.file_name();
        let stem = name.to_str()?.strip_suffix(".pem")?;
        match stem.strip_prefix(NAMED) {
            Some(name) => name.parse().ok().map(Subject::Name),
            None => stem.parse().ok().map(Subject::Address),
        }
    };
    let mut all: Vec<_> = files.flatten().filter_map(proxy).collect();
    all.sort_unstable();
    if all.is_empty() {
        let what = format!(
            "{}: no proxy has a certificate there yet: name their addresses",
            dir.display()
        );
        return Err(Failure::usage(what));
    }
    Ok(all)
}

/// Who signs.
struct Authority {
    dir: PathBuf,
    key_file: PathBuf,
    key: KeyPair,
}

impl Authority {
    /// The authority of a directory. A new one is made where there is neither certificate nor key.
    fn open(dir: &Path, now: Wall) -> Result<Authority, Failure> {
        let (cert, key_file) = (dir.join("ca.pem"), dir.join("ca.key"));
        let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        made.map_err(|error| failed(dir, &error))?;
        let key = match fs::read(&key_file).map(Zeroizing::new) {
            Ok(file) => signing_key(&file)
                .map_err(|why| Failure::usage(format!("{}: {why}", key_file.display())))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound && !cert.exists() => {
                let key = new_key()?;
                let signed = params_of_authority(now).self_signed(&key);
                let signed = signed.map_err(|error| unsigned(&error))?;
                write(&key_file, &pem::of_key(key.serialized_der()), 0o600)?;
                write(&cert, &pem::of_certificate(signed.der()), 0o644)?;
                key
            }
            Err(error) => return Err(failed(&key_file, &error)),
        };
        let dir = dir.to_owned();
        Ok(Authority { dir, key_file, key })
    }

    fn files(&self, proxy: &Subject) -> RingTls {
        let prefix = match proxy {
            Subject::Address(_) => "",
            Subject::Name(_) => NAMED,
        };
        let file = |ending: &str| self.dir.join(format!("{prefix}{proxy}.{ending}"));
        RingTls {
            cert: file("pem"),
            key: file("key"),
            ca: self.dir.join("ca.pem"),
        }
    }

    /// When a proxy's certificate ends; `None`: it has none that others would take.
    fn end(&self, files: &RingTls, proxy: &Subject, now: Wall) -> Option<Wall> {
        let loaded = Certificates::load(files, Some(proxy), now);
        loaded.ok()?.certificates.ends()
    }

    fn give(&self, files: &RingTls, proxy: &Subject, days: u64, now: Wall) -> Result<(), Failure> {
        let params = CertificateParams::new([proxy.to_string()]);
        let mut params = params.map_err(|error| unsigned(&error))?;
        params
            .distinguished_name
            .push(DnType::CommonName, proxy.to_string());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Each proxy dials, and is dialled.
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        last(&mut params, days, now);
        let of = params_of_authority(now);
        let key = new_key()?;
        let signed = params.signed_by(&key, &Issuer::from_params(&of, &self.key));
        let signed = signed.map_err(|error| unsigned(&error))?;
        write(&files.key, &pem::of_key(key.serialized_der()), 0o600)?;
        write(&files.cert, &pem::of_certificate(signed.der()), 0o644)
    }
}

/// The first key of a file, or why it cannot sign.
fn signing_key(file: &[u8]) -> Result<KeyPair, String> {
    let keys = pem::private_keys(file).map_err(|why| why.to_string())?;
    KeyPair::try_from(&*keys[0]).map_err(|_| {
        "this command did not make the key: sign with the tool that made it, or give another directory".to_owned()
    })
}

fn new_key() -> Result<KeyPair, Failure> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|error| unsigned(&error))
}

/// The parameters of the authority, whenever it was made: signatures need its name and its key.
fn params_of_authority(now: Wall) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    last(&mut params, AUTHORITY_DAYS, now);
    params
}

/// Sets the validity, from yesterday on, since clocks differ.
fn last(params: &mut CertificateParams, days: u64, now: Wall) {
    let at = |seconds| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    params.not_before = at(now.0.saturating_sub(DAY));
    params.not_after = at(now.0 + days * DAY);
}

/// Replaces a file at once, so that nobody finds half of it.
fn write(file: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    // Left from a command that was interrupted.
    let _ = fs::remove_file(files::temporary_path(file));
    let fill = |new: &mut fs::File| new.write_all(text.as_bytes());
    files::replace(file, mode, Leftover::Refuse, fill).map_err(|error| failed(file, &error))
}

fn failed(file: &Path, error: &io::Error) -> Failure {
    Failure::temporary(format!("{}: {error}", file.display()))
}

fn unsigned(error: &rcgen::Error) -> Failure {
    Failure::temporary(format!("a certificate cannot be signed: {error}"))
}
