//! What a director answers to a command, as a value. Only the admin socket turns it into lines, and back.

use std::net::{IpAddr, SocketAddr};

use crate::requests::ApiResult;
use homing_core::backends::BackendError;
use homing_core::ring::{Answer, OrderError, RequestError};
use homing_wire::admin::histograms::{HistogramRow, histogram};
use homing_wire::admin::read::{self, Host, Peer, Unexpected};
use homing_wire::admin::{
    self, Astray, BanCommand, BanRow, Command, DrainRow, Fact, FailureRow, HealthRow, LoginsRow,
    LookupRow, MailSessionRow, Reply, TrustRow, UserRow,
};

/// Most rows of a list: more users than fit into the memory of a director.
const MAX_ROWS: usize = 100_000_000;

/// Why a client could not read a response.
#[derive(Debug, thiserror::Error)]
pub enum ReadError<E> {
    /// The connection has failed.
    #[error(transparent)]
    Connection(E),
    /// The director has sent a malformed row.
    #[error(transparent)]
    Row(Unexpected),
    /// The list of this command does not end.
    #[error("more than {MAX_ROWS} rows of {0}")]
    Endless(&'static str),
}

/// An item of a list.
pub trait Row: Sized + Send {
    /// The items of a response.
    ///
    /// # Errors
    /// The response is no list of this type.
    fn list_of(response: Response) -> Result<Vec<Self>, Unexpected>;
}

/// Declares the lists: the variant, its row, the commands that have it, and the codec of a row.
macro_rules! responses {
    ($($variant:ident($row:ty): $commands:pat, $read:expr, $write:expr;)*) => {
        /// The whole answer to one command.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Response {
            /// A reply of the protocol.
            Status(Reply),
            /// A failure for which the protocol has no reply. Tools print the text.
            Text(String),
            /// Where a user is, and what only Homing adds.
            Lookup(LookupRow, Vec<Fact>),
            /// A number of sessions.
            Count(u64),
            /// Sessions that should have ended.
            Astray(Astray),
            /// Directors that have not confirmed, as address and port.
            Unconfirmed(Vec<String>),
            /// The result of a typed request.
            Api(ApiResult),
            $(#[doc = concat!("The rows of `", stringify!($commands), "`.")] $variant(Vec<$row>),)*
        }

        $(impl Row for $row {
            fn list_of(response: Response) -> Result<Vec<Self>, Unexpected> {
                match response {
                    Response::$variant(rows) => Ok(rows),
                    other => Err(other.unexpected("list")),
                }
            }
        })*

        impl Response {
            /// Appends its lines.
            pub fn write(&self, out: &mut Vec<u8>) {
                match self {
                    Response::Status(reply) => reply.write(out),
                    Response::Text(text) => write_line(text, out),
                    Response::Lookup(row, facts) => row.write_with(facts, out),
                    Response::Count(count) => admin::write_count(*count, out),
                    Response::Astray(astray) => admin::write_astray(astray, out),
                    Response::Unconfirmed(directors) => admin::write_unconfirmed(directors, out),
                    Response::Api(result) => write_line(&serde_json::json!(result).to_string(), out),
                    $(Response::$variant(rows) => write_list(rows, $write, out),)*
                }
            }

            /// Reads the response to a command. `next_line` gives each line without its end.
            ///
            /// # Errors
            /// Those of `next_line`, or the list is malformed.
            pub fn read<E>(
                command: &Command<'_>,
                mut next_line: impl FnMut() -> Result<Vec<u8>, E>,
            ) -> Result<Response, ReadError<E>> {
                match command {
                    $($commands => read_list(command, $read, next_line).map(Response::$variant),)*
                    _ => Ok(read_line(command, &next_line().map_err(ReadError::Connection)?)),
                }
            }
        }
    };
}

responses! {
    Hosts(Host): Command::HostList, read::host, Host::write;
    RemovedHosts(IpAddr): Command::HostListRemoved, read::removed_host, |ip, out| admin::write_removed_host(*ip, out);
    Directors(Peer): Command::DirectorList | Command::DirectorListTls, read::peer, Peer::write;
    Users(UserRow): Command::UserList(_), read::user, UserRow::write;
    Drains(DrainRow): Command::DrainList, read::drain, DrainRow::write;
    Health(HealthRow): Command::HealthList, read::health, HealthRow::write;
    MailSessions(MailSessionRow): Command::MailSessions { .. }, read::mail_session, MailSessionRow::write;
    Trust(TrustRow): Command::MailTrust, TrustRow::read, TrustRow::write;
    Bans(BanRow): Command::Bans(BanCommand::List), BanRow::read, BanRow::write;
    Logins(LoginsRow): Command::Logins, LoginsRow::read, LoginsRow::write;
    Failures(FailureRow): Command::Failures(_), FailureRow::read, FailureRow::write;
    Histograms(HistogramRow): Command::Histograms(_), histogram, HistogramRow::write;
}

impl Response {
    /// Its first line, for a message.
    pub fn first_line(&self) -> String {
        let mut lines = Vec::new();
        self.write(&mut lines);
        let first = lines.split(|byte| *byte == b'\n').next();
        String::from_utf8_lossy(first.unwrap_or_default()).into_owned()
    }

    /// The error for a caller that has expected `what` instead.
    pub fn unexpected(&self, what: &'static str) -> Unexpected {
        Unexpected::new(what, self.first_line().as_bytes())
    }
}

/// A text may quote clients and other programs, so line breaks are replaced.
fn write_line(text: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(text.replace(['\r', '\n'], " ").as_bytes());
    out.push(b'\n');
}

fn write_list<T>(rows: &[T], write: fn(&T, &mut Vec<u8>), out: &mut Vec<u8>) {
    rows.iter().for_each(|row| write(row, out));
    admin::write_end_of_list(out);
}

fn read_list<T, E>(
    command: &Command<'_>,
    read: fn(&[u8]) -> Result<T, Unexpected>,
    mut next_line: impl FnMut() -> Result<Vec<u8>, E>,
) -> Result<Vec<T>, ReadError<E>> {
    let mut rows = Vec::new();
    while rows.len() <= MAX_ROWS {
        let line = next_line().map_err(ReadError::Connection)?;
        if line.is_empty() {
            return Ok(rows);
        }
        rows.push(read(&line).map_err(ReadError::Row)?);
    }
    Err(ReadError::Endless(command.word()))
}

fn read_line(command: &Command<'_>, line: &[u8]) -> Response {
    let typed = match command {
        Command::UserLookup { .. } => read::lookup(line)
            .ok()
            .map(|row| Response::Lookup(row, read::facts(line))),
        Command::Sessions(_) | Command::SessionsLeft => read::count(line).map(Response::Count),
        Command::SessionsAstray => read::astray(line).map(Response::Astray),
        Command::Confirmations => read::unconfirmed(line).map(Response::Unconfirmed),
        Command::Request(_) => serde_json::from_slice(line).ok().map(Response::Api),
        _ => None,
    };
    typed
        .or_else(|| read::reply(line).map(Response::Status))
        .unwrap_or_else(|| Response::Text(String::from_utf8_lossy(line).into_owned()))
}

impl From<&Answer> for Response {
    fn from(answer: &Answer) -> Response {
        Response::Status(match answer {
            Answer::Done => Reply::Ok,
            Answer::Unconfirmed(directors) => {
                let addresses = directors.iter().map(|it| SocketAddr::new(it.ip, it.port));
                return Response::Unconfirmed(addresses.map(|it| it.to_string()).collect());
            }
            Answer::Failed(RequestError::TimedOut) => Reply::SyncTimedOut,
            Answer::Failed(RequestError::Busy) => Reply::TryAgain,
            Answer::Failed(RequestError::Order(error)) => match error {
                OrderError::Backend(BackendError::Unknown(_))
                | OrderError::UnknownDirector
                | OrderError::NotDraining(_) => Reply::NotFound,
                OrderError::TooManyVhosts(_)
                | OrderError::Backend(
                    BackendError::TooManyVhosts { .. } | BackendError::TooManyPoints { .. },
                ) => Reply::TooManyVhosts,
                OrderError::Updating(_) => Reply::BeingUpdated,
                OrderError::OtherTag(_) => Reply::TagCannotChange,
                OrderError::Moving | OrderError::TooManyDrains => Reply::TryAgain,
                other => return Response::Text(other.to_string()),
            },
        })
    }
}
