//! Compressed answers to queries, beside proxies of other releases.

use homing_api::answer_encoding::{AnswerEncoding, decode};
use homing_api::outcome::EvidenceQuery;

#[test]
fn an_asker_of_another_release_gets_plain_json() {
    for question in [r#"{"Evidence":{}}"#, r#"{"Evidence":{"encoding":"later"}}"#] {
        let EvidenceQuery::Evidence { encoding } = serde_json::from_str(question).unwrap();
        assert_eq!(encoding.encode("{}".to_owned()), b"{}");
    }
    assert_eq!(decode(b"{}".to_vec(), 2).unwrap(), b"{}");
}

#[test]
fn an_answer_that_is_cut_or_expands_too_far_is_rejected() {
    let json = format!("{:?}", [7; 1000]);
    let answer = AnswerEncoding::Zlib.encode(json.clone());
    assert_eq!(decode(answer.clone(), 4000).unwrap(), json.as_bytes());
    assert_eq!(decode(answer[..answer.len() - 4].to_vec(), 4000), None);
    assert_eq!(decode(answer, 2000), None);
}

/// Proxies cut a field at a NUL. Hashes of users compress badly, so their stream has every byte.
#[test]
fn a_compressed_answer_is_text() {
    let hashes = Vec::from_iter((0..2000_u32).map(|user| crc32fast::hash(&user.to_le_bytes())));
    let answer = AnswerEncoding::Zlib.encode(format!("{hashes:?}"));
    assert!(answer.iter().all(u8::is_ascii_graphic));
}
