//! Copies of certificates and keys, in a file without a name. They are encrypted with a key that only this process's
//! memory has, so nothing on the disk is of use after its end.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Once;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use homing_mail::Secret;
use nix::sys::statvfs::fstatvfs;
use parking_lot::Mutex;

use crate::spool_files::unnamed_file;

/// Records take multiples of this, so that a renewal fits the gap that an earlier one has left.
const BLOCK: u32 = 256;
/// Bytes of the disk that are left for state files and messages.
const RESERVE: u64 = 64 << 20;

/// The way to one pair of files in the spool.
pub(super) struct Record {
    /// Unique, and so the nonce.
    serial: u64,
    cert_length: u32,
    length: u32,
    location: Location,
}

enum Location {
    Offset(u64),
    /// The disk has failed or is full, which must cost no customer its certificate.
    Memory(Box<[u8]>),
}

#[derive(Default)]
struct Space {
    end: u64,
    /// The offsets of released records, by their size.
    gaps: BTreeMap<u32, Vec<u64>>,
}

pub(super) struct Spool {
    /// `None`: no folder is writable.
    file: Option<File>,
    cipher: LessSafeKey,
    next_serial: AtomicU64,
    space: Mutex<Space>,
    warning: Once,
}

impl Spool {
    /// Takes the writable one of `folders` that has the most room. Fails only without random numbers.
    pub fn new(folders: &[PathBuf]) -> io::Result<Spool> {
        let mut secret = Secret::new(vec![0; AES_256_GCM.key_len()]);
        aws_lc_rs::rand::fill(&mut secret).map_err(io::Error::other)?;
        let key = UnboundKey::new(&AES_256_GCM, &secret).map_err(io::Error::other)?;
        let files = folders.iter().flat_map(|folder| unnamed_file(folder));
        Ok(Spool {
            file: files.max_by_key(free_bytes),
            cipher: LessSafeKey::new(key),
            next_serial: AtomicU64::new(0),
            space: Mutex::default(),
            warning: Once::new(),
        })
    }

    /// Stores the contents of two files, each of at most [`homing_tls::trust::MAX_PEM`] bytes.
    pub fn write(&self, cert: &[u8], key: &[u8]) -> Record {
        let serial = self.next_serial.fetch_add(1, Relaxed);
        // An empty key stands for a file that holds both.
        let key = if key == cert { &[] } else { key };
        let mut sealed = Vec::with_capacity(cert.len() + key.len() + AES_256_GCM.tag_len());
        sealed.extend_from_slice(cert);
        sealed.extend_from_slice(key);
        self.cipher
            .seal_in_place_append_tag(nonce(serial), Aad::empty(), &mut sealed)
            .expect("AES-GCM takes gigabytes");
        let length = sealed.len() as u32;
        let location = match self.write_to_disk(&sealed) {
            Ok(offset) => Location::Offset(offset),
            Err(error) => {
                self.warning.call_once(|| {
                    tracing::warn!(
                        "certificates for mail clients are kept in memory, since their spool file cannot be written: \
                         {error}: make room in the folder of state_path or in lmtp_spool_dir"
                    );
                });
                Location::Memory(sealed.into())
            }
        };
        Record {
            serial,
            cert_length: cert.len() as u32,
            length,
            location,
        }
    }

    fn write_to_disk(&self, sealed: &[u8]) -> io::Result<u64> {
        let file = self.file.as_ref().ok_or(io::ErrorKind::PermissionDenied)?;
        if free_bytes(file) < RESERVE {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let size = (sealed.len() as u32).next_multiple_of(BLOCK);
        let mut space = self.space.lock();
        let gap = space.gaps.get_mut(&size).and_then(Vec::pop);
        let offset = gap.unwrap_or(space.end);
        space.end = space.end.max(offset + u64::from(size));
        drop(space);
        file.write_all_at(sealed, offset).map(|()| offset)
    }

    /// The contents of the certificate's file and of the key's.
    pub fn read(&self, record: &Record) -> io::Result<(Secret, Secret)> {
        let mut bytes = Secret::new(vec![0; record.length as usize]);
        match &record.location {
            Location::Offset(offset) => {
                let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
                file.read_exact_at(&mut bytes, *offset)?;
            }
            Location::Memory(sealed) => bytes.copy_from_slice(sealed),
        }
        let plain = self
            .cipher
            .open_in_place(nonce(record.serial), Aad::empty(), &mut bytes);
        let plain = plain.map_err(|_| io::ErrorKind::InvalidData)?;
        let (cert, key) = plain.split_at(record.cert_length as usize);
        let key = if key.is_empty() { cert } else { key };
        Ok((Secret::new(cert.to_vec()), Secret::new(key.to_vec())))
    }

    /// Leaves the record's place to later ones. Makes no system call, so a mail thread may call it.
    pub fn release(&self, record: &Record) {
        if let Location::Offset(offset) = record.location {
            let size = record.length.next_multiple_of(BLOCK);
            self.space.lock().gaps.entry(size).or_default().push(offset);
        }
    }
}

fn free_bytes(file: &File) -> u64 {
    fstatvfs(file).map_or(0, |disk| {
        disk.blocks_available().saturating_mul(disk.fragment_size())
    })
}

fn nonce(serial: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[..8].copy_from_slice(&serial.to_le_bytes());
    Nonce::assume_unique_for_key(bytes)
}

#[test]
fn records_come_back_with_or_without_a_disk_which_gets_no_plain_text() {
    let folder = tempfile::tempdir().unwrap();
    for (name, size) in [("", 2 * BLOCK), ("missing", 0)] {
        let spool = Spool::new(&[folder.path().join(name)]).unwrap();
        let first = spool.write(b"old", b"old secret");
        let second = spool.write(b"both", b"both");
        spool.release(&first);
        let third = spool.write(b"new", b"new secret");
        assert_eq!(*spool.read(&second).unwrap().1, b"both");
        assert_eq!(*spool.read(&third).unwrap().1, b"new secret");
        assert_eq!(spool.space.lock().end, u64::from(size));
        if let Some(file) = &spool.file {
            let mut stored = [0; 13];
            file.read_exact_at(&mut stored, 0).unwrap();
            assert_ne!(&stored, b"newnew secret");
        }
    }
}
