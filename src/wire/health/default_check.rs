//! The line by which a proxy tells a witness its default checks (docs/protocol/health.md, lines).

use super::{Fields, HealthError, cut, push, text};

/// How a check uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckTls {
    /// No TLS.
    No,
    /// TLS from the first byte on.
    Yes,
    /// TLS after STARTTLS, or STLS.
    StartTls,
}

/// A check that a proxy makes because of its listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultCheck {
    /// The protocol, as the settings name it.
    pub protocol: String,
    /// The backends' port.
    pub port: u16,
    /// How the check uses TLS.
    pub tls: CheckTls,
    /// Whether probes begin with a PROXY header.
    pub haproxy: bool,
    /// `None`: the check is for all tags that have no check of their own.
    pub tag: Option<String>,
}

impl CheckTls {
    /// Every kind.
    pub const ALL: [CheckTls; 3] = [CheckTls::No, CheckTls::Yes, CheckTls::StartTls];

    /// The TLS mode's name in settings and lines.
    pub fn word(self) -> &'static str {
        match self {
            CheckTls::No => "no",
            CheckTls::Yes => "yes",
            CheckTls::StartTls => "starttls",
        }
    }
}

/// Most bytes of a protocol's name.
const MAX_PROTOCOL: usize = 32;

impl DefaultCheck {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"CHECK");
        text(&self.protocol, out);
        push(self.port.into(), out);
        text(self.tls.word(), out);
        push(self.haproxy.into(), out);
        if let Some(tag) = &self.tag {
            push(1, out);
            text(cut(tag), out);
        } else {
            push(0, out);
        }
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<DefaultCheck, HealthError> {
        let protocol = Some(fields.text()?).filter(|name| name.len() <= MAX_PROTOCOL);
        let port = u16::try_from(fields.short()?).ok().filter(|port| *port > 0);
        let word = fields.text()?;
        let tls = CheckTls::ALL.into_iter().find(|tls| tls.word() == word);
        Ok(DefaultCheck {
            protocol: protocol.ok_or_else(|| fields.wrong())?,
            port: port.ok_or_else(|| fields.wrong())?,
            tls: tls.ok_or_else(|| fields.wrong())?,
            haproxy: fields.flag()?,
            tag: match fields.flag()? {
                true => Some(cut(&fields.text()?).to_owned()),
                false => None,
            },
        })
    }
}
