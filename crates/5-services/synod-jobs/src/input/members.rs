//! Unpacks one gzip member, bzip2 stream or Zstandard frame after the other: together they are one text.
//!
//! Zeros behind the last one are no part of it: tapes and block devices fill their last block with them, and
//! gzip passes over them. Anything else there is an error.

use super::compression::Codec;
use std::io::{self, BufRead, ErrorKind, Read};

/// The unpacked content of all members.
pub(super) struct Members<R: BufRead> {
    codec: Codec,
    /// None behind the last one.
    member: Option<Member<R>>,
}

enum Member<R: BufRead> {
    Gz(Box<flate2::bufread::GzDecoder<R>>),
    Zst(zstd::Decoder<'static, R>),
    Bz2(bzip2::bufread::BzDecoder<R>),
}

impl<R: BufRead> Members<R> {
    /// From the first one on.
    pub(super) fn new(codec: Codec, packed: R) -> io::Result<Members<R>> {
        Ok(Members { codec, member: Some(Member::open(codec, packed)?) })
    }
}

impl<R: BufRead> Member<R> {
    fn open(codec: Codec, packed: R) -> io::Result<Member<R>> {
        Ok(match codec {
            Codec::Gz => Member::Gz(Box::new(flate2::bufread::GzDecoder::new(packed))),
            Codec::Zst => Member::Zst(zstd::Decoder::with_buffer(packed)?.single_frame()),
            Codec::Bz2 => Member::Bz2(bzip2::bufread::BzDecoder::new(packed)),
        })
    }

    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Member::Gz(member) => member.read(into),
            Member::Zst(member) => member.read(into),
            Member::Bz2(member) => member.read(into),
        }
    }

    /// What follows it, once it is read.
    fn into_packed(self) -> R {
        match self {
            Member::Gz(member) => member.into_inner(),
            Member::Zst(member) => member.finish(),
            Member::Bz2(member) => member.into_inner(),
        }
    }
}

impl<R: BufRead> Read for Members<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.member
            && !into.is_empty()
        {
            let read = member.read(into)?;
            if read > 0 {
                return Ok(read);
            }
            let mut packed = self.member.take().expect("it was just read").into_packed();
            if !skip_zeros(&mut packed)? {
                self.member = Some(Member::open(self.codec, packed)?);
            }
        }
        Ok(0)
    }
}

/// Whether nothing follows, or nothing but zeros.
fn skip_zeros(packed: &mut impl BufRead) -> io::Result<bool> {
    let mut any = false;
    loop {
        let bytes = match packed.fill_buf() {
            Ok([]) => return Ok(true),
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        if zeros < bytes.len() {
            let what = "unexpected data after the trailing zero padding";
            let behind = any || zeros > 0;
            return if behind {
                Err(io::Error::new(ErrorKind::InvalidData, what))
            } else {
                Ok(false)
            };
        }
        any = true;
        packed.consume(zeros);
    }
}
