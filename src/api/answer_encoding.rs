//! Compression of the answers to a query (docs/protocol/ring.md, queries).
//!
//! Each scraped proxy asks all others for the verdict, and an answer crosses a quarter of the ring on average. Its JSON
//! repeats the same names and values for every backend.

use miniz_oxide::deflate::compress_to_vec_zlib;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use serde::{Deserialize, Serialize};

/// The first byte of a zlib stream with a window of 32 KiB (RFC 1950). No JSON begins with it.
const ZLIB_HEADER: u8 = 0x78;
/// zlib's default.
const LEVEL: u8 = 6;

/// The form in which an asker wants its answers. Older releases ignore that, and send plain JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerEncoding {
    /// JSON in a zlib stream.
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
            AnswerEncoding::Zlib => compress_to_vec_zlib(json.as_bytes(), LEVEL),
            AnswerEncoding::Plain => json.into_bytes(),
        }
    }
}

/// The JSON of an answer in either encoding. `None`: it is damaged, or expands to more than `limit` bytes.
pub fn decode(answer: Vec<u8>, limit: usize) -> Option<Vec<u8>> {
    if answer.first() == Some(&ZLIB_HEADER) {
        decompress_to_vec_zlib_with_limit(&answer, limit).ok()
    } else {
        Some(answer)
    }
}
