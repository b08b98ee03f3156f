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

use homing_os::files::unnamed_file;

/// Records take multiples of this, so that a renewal fits the gap that an earlier one has left.
const BLOCK: u32 = 256;
/// New records are collected up to this size for one write.
const WRITE_SIZE: usize = 256 * 1024;
/// Bytes of the disk that are left for state files and messages.
const RESERVE: u64 = 64 << 20;

/// The way to one pair of files in the spool.
pub(super) struct Record {
    /// Unique, and so the nonce.
    serial: u64,
    cert_length: u32,
    length: u32,
    offset: u64,
}

/// The parts of the spool that are not on the disk.
#[derive(Default)]
struct Unwritten {
    /// The newest records, which are written together.
    tail: Vec<u8>,
    tail_offset: u64,
    /// By their offset. A disk that has failed or is full must cost no customer its certificate.
    refused: BTreeMap<u64, Vec<u8>>,
}

impl Unwritten {
    /// `None`: the record is on the disk.
    fn bytes_of(&mut self, record: &Record) -> Option<&mut [u8]> {
        let (start, part) = match record.offset >= self.tail_offset {
            true => (&self.tail_offset, &mut self.tail),
            false => self.refused.range_mut(..=record.offset).next_back()?,
        };
        part.get_mut((record.offset - start) as usize..)?
            .get_mut(..record.length as usize)
    }
}

pub(super) struct Spool {
    /// `None`: no folder is writable.
    file: Option<File>,
    cipher: LessSafeKey,
    next_serial: AtomicU64,
    unwritten: Mutex<Unwritten>,
    /// The offsets of released records, by their size. Never locked during a system call.
    gaps: Mutex<BTreeMap<u32, Vec<u64>>>,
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
            unwritten: Mutex::default(),
            gaps: Mutex::default(),
            warning: Once::new(),
        })
    }

    /// Stores the contents of two files, each of at most [`homing_tls::trust::MAX_PEM`] bytes.
    pub fn write(&self, cert: &[u8], key: &[u8]) -> Record {
        let serial = self.next_serial.fetch_add(1, Relaxed);
        // An empty key stands for a file that holds both.
        let key = if key == cert { &[] } else { key };
        let length = (cert.len() + key.len() + AES_256_GCM.tag_len()) as u32;
        let size = length.next_multiple_of(BLOCK);
        let gap = self.gaps.lock().get_mut(&size).and_then(Vec::pop);
        let unwritten = &mut *self.unwritten.lock();
        let offset = gap.unwrap_or_else(|| {
            let used = unwritten.tail.len();
            unwritten.tail.resize(used + size as usize, 0);
            unwritten.tail_offset + used as u64
        });
        let record = Record {
            serial,
            cert_length: cert.len() as u32,
            length,
            offset,
        };
        if let Some(bytes) = unwritten.bytes_of(&record) {
            self.seal(serial, cert, key, bytes);
        } else {
            let mut bytes = vec![0; size as usize];
            self.seal(serial, cert, key, &mut bytes[..length as usize]);
            self.write_or_keep(&bytes, offset, &mut unwritten.refused);
        }
        if unwritten.tail.len() >= WRITE_SIZE {
            self.write_or_keep(
                &unwritten.tail,
                unwritten.tail_offset,
                &mut unwritten.refused,
            );
            unwritten.tail_offset += unwritten.tail.len() as u64;
            unwritten.tail.clear();
        }
        record
    }

    /// Fills `out` with both files, encrypted, and the tag.
    fn seal(&self, serial: u64, cert: &[u8], key: &[u8], out: &mut [u8]) {
        let (text, end) = out.split_at_mut(cert.len() + key.len());
        text[..cert.len()].copy_from_slice(cert);
        text[cert.len()..].copy_from_slice(key);
        let tag = self
            .cipher
            .seal_in_place_separate_tag(nonce(serial), Aad::empty(), text);
        end.copy_from_slice(tag.expect("AES-GCM takes gigabytes").as_ref());
    }

    fn write_or_keep(&self, sealed: &[u8], offset: u64, refused: &mut BTreeMap<u64, Vec<u8>>) {
        let written = match &self.file {
            None => Err(io::ErrorKind::PermissionDenied.into()),
            Some(file) if free_bytes(file) < RESERVE => Err(io::ErrorKind::StorageFull.into()),
            Some(file) => file.write_all_at(sealed, offset),
        };
        if let Err(error) = written {
            self.warning.call_once(|| {
                tracing::warn!(
                    "certificates for mail clients are kept in memory, since their spool file cannot be written: \
                     {error}: make room in the folder of state_path or in lmtp_spool_dir"
                );
            });
            refused.insert(offset, sealed.to_vec());
        }
    }

    /// The contents of the certificate's file and of the key's.
    pub fn read(&self, record: &Record) -> io::Result<(Secret, Secret)> {
        let mut bytes = Secret::new(vec![0; record.length as usize]);
        if let Some(sealed) = self.unwritten.lock().bytes_of(record) {
            bytes.copy_from_slice(sealed);
        } else {
            let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
            file.read_exact_at(&mut bytes, record.offset)?;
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
        let size = record.length.next_multiple_of(BLOCK);
        self.gaps
            .lock()
            .entry(size)
            .or_default()
            .push(record.offset);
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
    for (name, refused) in [("", 0), ("missing", 1)] {
        let spool = Spool::new(&[folder.path().join(name)]).unwrap();
        let first = spool.write(b"old", b"old secret");
        let second = spool.write(b"both", b"both");
        spool.write(&vec![0; WRITE_SIZE], b"fills the tail");
        let last = spool.write(b"last", b"in the tail");
        spool.release(&first);
        let third = spool.write(b"new", b"new secret");
        assert_eq!(*spool.read(&second).unwrap().1, b"both");
        assert_eq!(*spool.read(&third).unwrap().1, b"new secret");
        assert_eq!(*spool.read(&last).unwrap().1, b"in the tail");
        assert_eq!(third.offset, first.offset);
        assert_eq!(spool.unwritten.lock().refused.len(), refused);
        if let Some(file) = &spool.file {
            let mut stored = [0; 13];
            file.read_exact_at(&mut stored, 0).unwrap();
            assert_ne!(&stored, b"newnew secret");
        }
    }
}
