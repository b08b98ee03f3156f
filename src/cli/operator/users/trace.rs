//! `homing user trace`.
//!
//! One thread reads the trace, and another one prints. So a terminal that stalls loses lines, and the trace goes on.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::thread;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::operator::connection::client::Client;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::ring::ring_report::no_answer;
use crate::operator::tier::{self, TierOptions};
use crate::operator::{Done, connect};
use homing_api::requests::ApiError;
use homing_api::tier::{ReadTrace, ShowTier, StartTrace, TierTraceLine, TraceReport};
use homing_core::ip_text::ip_text;
use homing_core::words::counted;
use homing_os::clock;
use homing_wire::name_text::Named;
use homing_wire::trace::TraceSource;

const READ_PAUSE: Duration = Duration::from_millis(300);
/// Lines that wait for the terminal.
const MAX_WAITING: usize = 2000;

#[derive(Args, Debug)]
pub(crate) struct TraceArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Also show the arguments of commands, such as folder names, and the text of responses. Credentials and messages
    /// are never shown. The ring must require TLS, unless --local is given.
    #[arg(long)]
    arguments: bool,
    /// Login name.
    user: String,
}

pub(crate) fn run(args: &TraceArgs) -> Done {
    let mut client = connect(&args.options.common)?;
    if args.arguments && !args.options.local {
        check_ring_tls(&mut client)?;
    }
    let (sender, lines) = mpsc::sync_channel(MAX_WAITING);
    let printer = thread::spawn(move || print_lines(&lines));
    let mut terminal = Terminal {
        sender,
        is_json: args.options.common.json,
        is_closed: false,
        lost: 0,
        remarks: BTreeSet::new(),
    };
    let result = follow(&mut client, args, &mut terminal);
    drop(terminal);
    // A panic there has been printed.
    let _ = printer.join();
    result.map(|()| Outcome::default())
}

/// An answer may pass through any proxy, so all must require TLS.
fn check_ring_tls(client: &mut Client) -> Result<(), Failure> {
    let tier = tier::call(client, ShowTier::default())?;
    match tier
        .proxies
        .iter()
        .find(|proxy| !proxy.state.has_encrypted_ring)
    {
        Some(plain) if tier.proxies.len() > 1 => Err(Failure::temporary(format!(
            "arguments cross only a ring that requires TLS, and proxy {} does not (docs/guides/ring.md). Trace with --local at \
             the proxy that has the session",
            safe(&plain.proxy)
        ))),
        _ => Ok(()),
    }
}

fn follow(client: &mut Client, args: &TraceArgs, terminal: &mut Terminal) -> Result<(), Failure> {
    let start = StartTrace {
        user: args.user.clone(),
        arguments: args.arguments,
        local: args.options.local,
    };
    let mut trace = tier::call(client, start.clone())?;
    let length = Duration::from_secs(trace.seconds);
    let end = clock::mono().after(clock::nanos(length - READ_PAUSE.min(length)));
    while clock::mono() < end && !terminal.is_closed {
        match client.call(ReadTrace {
            id: trace.id.clone(),
        })? {
            Ok(report) => terminal.show(report),
            // The proxy was upgraded, or this process was stopped for a while.
            Err(ApiError::NotFound(_)) if clock::mono() < end => {
                terminal.remark_once("the trace was interrupted: lines may be missing".to_owned());
                trace = tier::call(client, start.clone())?;
            }
            Err(ApiError::NotFound(_) | ApiError::TryAgain(_)) => {}
            Err(error) => return Err(error.into()),
        }
        terminal.remark_once(format!(
            "tracing {} for {} minutes; Ctrl-C ends it",
            safe(&args.user),
            trace.seconds / 60
        ));
        thread::sleep(READ_PAUSE);
    }
    terminal.remark_once("the trace has ended".to_owned());
    Ok(())
}

/// What the printing thread writes.
enum Output {
    Line(String),
    /// For standard error.
    Remark(String),
}

/// Ends when the reader of standard output has gone.
fn print_lines(outputs: &Receiver<Output>) {
    for output in outputs {
        match output {
            Output::Remark(text) => eprintln!("homing: {text}"),
            Output::Line(line) if writeln!(io::stdout(), "{line}").is_ok() => {}
            Output::Line(_) => return,
        }
    }
}

/// The way to the printing thread. It never waits.
struct Terminal {
    sender: SyncSender<Output>,
    is_json: bool,
    is_closed: bool,
    /// Lines that are lost, and not reported yet.
    lost: u64,
    remarks: BTreeSet<String>,
}

impl Terminal {
    fn show(&mut self, report: TraceReport) {
        for missing in &report.unanswered {
            self.remark_once(no_answer(&missing.proxy, missing.reason).text);
        }
        report
            .problems
            .iter()
            .for_each(|problem| self.remark_once(safe(problem)));
        self.report_loss();
        for line in &report.lines {
            let text = match self.is_json {
                true => serde_json::json!(Named(line)).to_string(),
                false => line_text(line),
            };
            if !self.send(Output::Line(safe(&text))) {
                self.lost += 1;
            }
        }
        self.lost = self.lost.saturating_add(report.lost);
        self.report_loss();
    }

    fn report_loss(&mut self) {
        if self.lost > 0
            && self.send(Output::Remark(format!(
                "{} lost",
                counted(self.lost, "line")
            )))
        {
            self.lost = 0;
        }
    }

    fn remark_once(&mut self, text: String) {
        if !self.remarks.contains(&text) && self.send(Output::Remark(text.clone())) {
            self.remarks.insert(text);
        }
    }

    /// False: there is no room.
    fn send(&mut self, output: Output) -> bool {
        let sent = self.sender.try_send(output);
        self.is_closed = matches!(sent, Err(TrySendError::Disconnected(_)));
        sent.is_ok()
    }
}

/// `10:09:14.123 kDq3… imap < OK SELECT (312 B, 2.10 ms)`. A note of the proxy also says where the session is.
fn line_text(TierTraceLine { proxy, line }: &TierTraceLine) -> String {
    let time = Timestamp::from_microsecond(line.at_us.cast_signed()).unwrap_or_default();
    let time = time
        .to_zoned_datetime(TimeZone::system())
        .strftime("%H:%M:%S%.3f")
        .to_string();
    let step = &line.step;
    let arrow = match step.from {
        TraceSource::Client => '>',
        TraceSource::Server => '<',
        TraceSource::Proxy => '=',
    };
    let mut details = Vec::from_iter(step.bytes.map(|bytes| format!("{bytes} B")));
    details.extend(
        step.took_us
            .map(|micros| output::duration(micros.saturating_mul(1000))),
    );
    if step.from == TraceSource::Proxy || homing_mail::Protocol::of(&line.protocol).is_none() {
        details.push(format!("client {}, proxy {proxy}", ip_text(line.client)));
        details.extend(line.backend.map(|backend| format!("backend {backend}")));
    }
    let mut text = format!(
        "{time} {} {} {arrow} {}",
        line.session, line.protocol, step.text
    );
    if !details.is_empty() {
        text += &format!(" ({})", details.join(", "));
    }
    text.extend(
        step.arguments
            .iter()
            .map(|arguments| format!(" {arguments}")),
    );
    text
}
