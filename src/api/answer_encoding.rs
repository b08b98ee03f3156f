//! Compression of the answers to a query (docs/protocol/ring-extensions.md, queries).
//!
//! Each scraped proxy asks all others for the verdict, and an answer crosses a quarter of the ring on average. Its JSON
//! repeats the same names and values for every backend.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use miniz_oxide::deflate::compress_to_vec_zlib;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use serde::{Deserialize, Serialize};

/// The first character of a zlib stream with a window of 32 KiB (RFC 1950), in base64. No JSON begins with it.
const ZLIB_HEADER: u8 = b'e';
/// zlib's default.
const LEVEL: u8 = 6;
/// Longer answers get zlib's fastest level, so that megabytes of settings are in time.
const LONG_ANSWER: usize = 256 * 1024;

/// The form in which an asker wants its answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerEncoding {
    /// JSON in a zlib stream, in base64: a NUL would end the field of a ring line.
    Zlib,
    /// Plain JSON, which every asker reads.
    #[default]
    #[serde(other)]
    Plain,
}

impl AnswerEncoding {
    /// The bytes that go over the ring.
    pub fn encode(self, json: String) -> Vec<u8> {
        match self {
            AnswerEncoding::Zlib => {
                let level = if json.len() > LONG_ANSWER { 1 } else { LEVEL };
                let stream = compress_to_vec_zlib(json.as_bytes(), level);
                STANDARD.encode(stream).into_bytes()
            }
            AnswerEncoding::Plain => json.into_bytes(),
        }
    }
}

/// The JSON of an answer in either encoding. `None`: it is damaged, or expands to more than `limit` bytes.
pub fn decode(answer: Vec<u8>, limit: usize) -> Option<Vec<u8>> {
    if answer.first() == Some(&ZLIB_HEADER) {
        decompress_to_vec_zlib_with_limit(&STANDARD.decode(answer).ok()?, limit).ok()
    } else {
        Some(answer)
    }
}
