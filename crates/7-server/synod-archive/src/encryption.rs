//! Authenticated encryption of a file as a stream, with AES-256-GCM from `ring`.
//!
//! HKDF derives each file's key from a random salt and a *context*, which ties the file to its place. So a
//! chunk's number can be its nonce. Only the last chunk is short, which makes a truncation detectable.

use std::fmt;
use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::path::Path;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{hkdf, hmac};
use synod_base::readable::hex;

use crate::envelope::Input;
use crate::error::BackupError;

/// The secret with which backups are encrypted.
#[derive(Clone)]
pub struct BackupKey(pub(crate) [u8; KEY_BYTES]);

impl BackupKey {
    /// Reads a file with 64 hexadecimal digits. A password would be too easy to guess.
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut text = Vec::new();
        File::open(path)?.take(1024).read_to_end(&mut text)?;
        let digits = text.trim_ascii().iter().map(|digit| char::from(*digit).to_digit(16));
        let digits = digits.collect::<Option<Vec<_>>>().filter(|all| all.len() == 2 * KEY_BYTES);
        let why =
            "a key file must have 64 hexadecimal digits; create one with `openssl rand -hex 32`";
        let digits = digits.ok_or_else(|| io::Error::other(why))?;
        Ok(BackupKey(std::array::from_fn(|at| (digits[2 * at] * 16 + digits[2 * at + 1]) as u8)))
    }

    /// Tells a wrong key from a damaged file. It is not secret.
    pub(crate) fn id(&self) -> Bytes {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), b"synod backup key id");
        Bytes::copy_from_slice(&tag.as_ref()[..16])
    }

    fn derive(&self, salt: &[u8], context: &[u8]) -> LessSafeKey {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0);
        let context = [context];
        LessSafeKey::new(secret.expand(&context, &AES_256_GCM).expect("a key is short").into())
    }
}

impl fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupKey").finish_non_exhaustive()
    }
}

/// Identifies the key of a backup, or that it has none. It is in the file's header, and is not secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct KeyId(pub(crate) Option<Bytes>);

impl KeyId {
    /// The ID of the backups that are saved with this key, or without one.
    #[must_use]
    pub fn of(key: Option<&BackupKey>) -> Self {
        KeyId(key.map(BackupKey::id))
    }
}

/// Shows `none`, or the first eight hexadecimal digits.
impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(id) => write!(f, "{:.8}", hex(id)),
            None => f.write_str("none"),
        }
    }
}

/// What it has written is readable only after [`Encryptor::finish`].
pub(crate) struct Encryptor<'a> {
    out: &'a mut dyn Write,
    key: LessSafeKey,
    number: u64,
    chunk: Vec<u8>,
}

impl<'a> Encryptor<'a> {
    pub fn start(key: &BackupKey, context: &[u8], out: &'a mut dyn Write) -> io::Result<Self> {
        let salt = random::<SALT_BYTES>()?;
        out.write_all(&salt)?;
        Ok(Encryptor { out, key: key.derive(&salt, context), number: 0, chunk: Vec::new() })
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.write_chunk()
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let nonce = next_nonce(&mut self.number);
        let sealed = self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.chunk);
        sealed.expect("a chunk is within the cipher's limit");
        let written = self.out.write_all(&self.chunk);
        self.chunk.clear();
        written
    }
}

impl Write for Encryptor<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == CHUNK_BYTES {
            self.write_chunk()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns only what it has authenticated.
pub(crate) struct Decryptor {
    input: Input,
    key: LessSafeKey,
    number: u64,
    chunk: Cursor<Vec<u8>>,
    has_ended: bool,
}

impl Decryptor {
    pub fn start(key: &BackupKey, context: &[u8], mut input: Input) -> io::Result<Self> {
        // If it is cut off, the first chunk fails.
        let mut salt = Vec::new();
        input.by_ref().take(SALT_BYTES as u64).read_to_end(&mut salt)?;
        let key = key.derive(&salt, context);
        Ok(Decryptor { input, key, number: 0, chunk: Cursor::default(), has_ended: false })
    }

    fn read_chunk(&mut self) -> io::Result<()> {
        let stored_bytes = CHUNK_BYTES + AES_256_GCM.tag_len();
        let (offset, mut chunk) =
            (self.number * CHUNK_BYTES as u64, Vec::with_capacity(stored_bytes));
        self.input.by_ref().take(stored_bytes as u64).read_to_end(&mut chunk)?;
        let opened = self.key.open_in_place(next_nonce(&mut self.number), Aad::empty(), &mut chunk);
        let Ok(length) = opened.map(|plain| plain.len()) else {
            let what = "the encrypted data was changed or cut off".into();
            return Err(io::Error::other(BackupError::Damaged { offset, what }));
        };
        chunk.truncate(length);
        (self.chunk, self.has_ended) = (Cursor::new(chunk), length < CHUNK_BYTES);
        Ok(())
    }
}

impl Read for Decryptor {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 && !self.has_ended {
            self.read_chunk()?;
        }
        self.chunk.read(into)
    }
}

fn next_nonce(number: &mut u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&number.to_le_bytes());
    *number += 1;
    Nonce::assume_unique_for_key(nonce)
}

pub(crate) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| io::Error::other("the system provides no random numbers"))
}

const KEY_BYTES: usize = 32;
const SALT_BYTES: usize = 32;
const CHUNK_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_cannot_be_changed_dropped_swapped_or_moved_to_another_file() {
        let (key, plain, mut file) = (BackupKey([1; 32]), vec![7; 2 * CHUNK_BYTES], Vec::new());
        let mut encryptor = Encryptor::start(&key, b"a", &mut file).unwrap();
        encryptor.write_all(&plain).unwrap();
        encryptor.finish().unwrap();
        let decrypt = |context: &[u8], file: Vec<u8>| {
            let (input, mut out) = (Box::new(Cursor::new(file)), Vec::new());
            Decryptor::start(&key, context, input)?.read_to_end(&mut out).map(|_| out)
        };
        assert!(decrypt(b"a", file.clone()).unwrap() == plain);
        assert!(decrypt(b"b", file.clone()).is_err());
        let (salt, rest) = file.split_at(SALT_BYTES);
        let chunks = Vec::from_iter(rest.chunks(CHUNK_BYTES + 16));
        assert!(chunks[0][..32] != chunks[1][..32]);
        for order in [&[][..], &[0, 1], &[0, 2], &[1, 0, 2], &[0, 1, 2, 2]] {
            let body = Vec::from_iter(order.iter().map(|at| chunks[*at])).concat();
            assert!(decrypt(b"a", [salt, &body].concat()).is_err(), "{order:?}");
        }
        file[100] ^= 1;
        assert!(decrypt(b"a", file).is_err());
    }
}
