//! What a proxy answers to a command, as a value. Only the admin socket turns it into lines or JSON, and back.

use serde::{Deserialize, Serialize};

use crate::requests::ApiResult;
use homing_core::backends::BackendError;
use homing_core::ring::{Answer, CommandError, RequestError};
use homing_wire::admin::histograms::HistogramRow;
use homing_wire::admin::{
    Command, DrainRow, END_OF_LIST, Fact, FailureRow, HealthRow, Host, LookupRow, MailSessionRow,
    Misplaced, Peer, RemovedHost, Reply, TrustRow, Unexpected, UserRow, read_ok, write_ok,
};

/// Most rows of a list: more users than fit into the memory of a proxy.
const MAX_ROWS: usize = 100_000_000;

/// Why a client could not read a response.
#[derive(Debug, thiserror::Error)]
pub enum ReadError<E> {
    /// The connection has failed.
    #[error(transparent)]
    Connection(E),
    /// The proxy has sent a malformed row.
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

/// Declares the lists: the variant, its row, and the command that it answers.
macro_rules! responses {
    ($($(#[$serde:meta])* $variant:ident($row:ty): $commands:pat,)*) => {
        /// The whole answer to one command.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Response {
            /// A reply of the protocol.
            Status(Reply),
            /// A failure for which the protocol has no reply. Tools print the text.
            Text(String),
            /// The caller has stopped waiting, and the command goes on. No proxy sends this.
            UnderWay,
            /// Where a user is, and what only Homing adds.
            Lookup(LookupRow, Vec<Fact>),
            /// A number of sessions.
            Count(u64),
            /// Sessions that should have ended.
            #[serde(rename = "astray")]
            Misplaced(Misplaced),
            /// Proxies that have not confirmed, as address and port.
            Unconfirmed(Vec<String>),
            /// The result of a typed request.
            Api(ApiResult),
            $(#[doc = concat!("The rows of `", stringify!($commands), "`.")] $(#[$serde])* $variant(Vec<$row>),)*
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
            /// Appends the response's lines.
            pub fn write(&self, out: &mut Vec<u8>) {
                match self {
                    Response::Status(reply) => reply.write(out),
                    Response::Text(text) => write_line(text, out),
                    Response::UnderWay => write_line("under way", out),
                    Response::Lookup(row, facts) => row.write(facts, out),
                    Response::Count(count) => write_ok(&[count.to_string()], out),
                    Response::Misplaced(Misplaced { count, why }) => {
                        write_ok(&[count.map(|it| it.to_string()).unwrap_or_default(), why.clone()], out);
                    }
                    Response::Unconfirmed(proxies) => write_ok(proxies, out),
                    Response::Api(result) => write_line(&serde_json::json!(result).to_string(), out),
                    $(Response::$variant(rows) => write_list(rows, <$row>::write, out),)*
                }
            }

            /// Reads the response to a command. `next_line` gives each line without its end.
            ///
            /// # Errors
            /// The errors of `next_line`, or the list is malformed.
            pub fn read<E>(
                command: &Command,
                mut next_line: impl FnMut() -> Result<Vec<u8>, E>,
            ) -> Result<Response, ReadError<E>> {
                match command {
                    $($commands => read_list(command, <$row>::read, next_line).map(Response::$variant),)*
                    _ => Ok(read_line(command, &next_line().map_err(ReadError::Connection)?)),
                }
            }
        }
    };
}

responses! {
    Hosts(Host): Command::HostList,
    RemovedHosts(RemovedHost): Command::HostListRemoved,
    #[serde(deserialize_with = "Peer::deserialize_rows")]
    Directors(Peer): Command::DirectorList { .. },
    Users(UserRow): Command::UserList(_),
    Drains(DrainRow): Command::DrainList,
    Health(HealthRow): Command::HealthList,
    MailSessions(MailSessionRow): Command::MailSessions { .. },
    Trust(TrustRow): Command::MailTrust,
    Failures(FailureRow): Command::Failures(_),
    Histograms(HistogramRow): Command::Histograms(_),
}

impl Response {
    /// The command was carried out.
    pub const OK: Response = Response::Status(Reply::Ok);

    /// The response's first line, for a message.
    pub fn text(&self) -> String {
        let mut lines = Vec::new();
        self.write(&mut lines);
        let first = lines.split(|byte| *byte == b'\n').next();
        String::from_utf8_lossy(first.unwrap_or_default()).into_owned()
    }

    /// The error for a caller that has expected `what` instead.
    pub fn unexpected(&self, what: &'static str) -> Unexpected {
        Unexpected::new(what, self.text().as_bytes())
    }
}

/// A text may quote clients and other programs, so line breaks are replaced.
fn write_line(text: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(text.replace(['\r', '\n'], " ").as_bytes());
    out.push(b'\n');
}

fn write_list<T>(rows: &[T], write: fn(&T, &mut Vec<u8>), out: &mut Vec<u8>) {
    rows.iter().for_each(|row| write(row, out));
    out.push(END_OF_LIST);
}

fn read_list<T, E>(
    command: &Command,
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

fn read_line(command: &Command, line: &[u8]) -> Response {
    let typed = match (command, read_ok(line).as_deref()) {
        (Command::UserLookup { .. }, _) => {
            LookupRow::read(line).map(|(row, facts)| Response::Lookup(row, facts))
        }
        (Command::SessionsLeft { astray: true }, Some([count, why, ..])) => {
            let (count, why) = (count.parse().ok(), why.clone());
            Some(Response::Misplaced(Misplaced { count, why }))
        }
        (Command::Sessions(_) | Command::SessionsLeft { .. }, Some([count])) => {
            count.parse().ok().map(Response::Count)
        }
        (Command::Confirmations, Some(proxies)) => Some(Response::Unconfirmed(proxies.to_vec())),
        (Command::Request(_), _) => serde_json::from_slice(line).ok().map(Response::Api),
        _ => None,
    };
    typed
        .or_else(|| Reply::read(line).map(Response::Status))
        .unwrap_or_else(|| Response::Text(String::from_utf8_lossy(line).into_owned()))
}

impl Response {
    /// The response to a command that has passed this check, or has failed it.
    pub fn of_check(result: Result<(), CommandError>) -> Response {
        Response::from(&Answer::from(result.map_err(RequestError::Command)))
    }

    /// Whether the command goes on, though the caller no longer waits for it.
    pub fn is_under_way(&self) -> bool {
        match self {
            Response::Text(text) => *text == CommandError::GoesOn.to_string(),
            other => *other == Response::UnderWay,
        }
    }
}

impl From<&Answer> for Response {
    fn from(answer: &Answer) -> Response {
        Response::Status(match answer {
            Answer::Done | Answer::MoveRates(_) => Reply::Ok,
            Answer::Unconfirmed(proxies) => {
                let addresses = proxies.iter().map(|it| it.wire_form());
                return Response::Unconfirmed(addresses.map(|it| it.to_string()).collect());
            }
            Answer::Failed(RequestError::TimedOut) => Reply::SyncTimedOut,
            Answer::Failed(RequestError::Busy) => Reply::TryAgain,
            Answer::Failed(RequestError::Record(error)) => {
                return Response::Text(error.to_string());
            }
            Answer::Failed(RequestError::HomeRecord(error)) => {
                return Response::Text(error.to_string());
            }
            Answer::Failed(RequestError::Failback(error)) => {
                return Response::Text(error.to_string());
            }
            Answer::Failed(RequestError::Command(error)) => match error {
                CommandError::Backend(BackendError::Unknown(_))
                | CommandError::UnknownProxy
                | CommandError::NotDraining(_) => Reply::NotFound,
                CommandError::WeightTooHigh(_)
                | CommandError::Backend(
                    BackendError::WeightTooHigh { .. } | BackendError::TooManyPoints { .. },
                ) => Reply::WeightTooHigh,
                CommandError::Updating(_) => Reply::BeingUpdated,
                CommandError::OtherTag(_) => Reply::TagCannotChange,
                CommandError::Moving | CommandError::TooManyDrains => Reply::TryAgain,
                other => return Response::Text(other.to_string()),
            },
        })
    }
}
