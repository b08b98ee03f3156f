//! The libraries through their public interfaces, in memory.

pub mod answer_encoding;
pub mod certificate_expiry;
pub mod certificate_patterns;
pub mod finding_codes;
pub mod recorded_verdicts;
pub mod settings;
pub mod tls_records;
pub mod user_table;
pub mod verdict;
pub mod wording;
