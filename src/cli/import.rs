//! `homing config import`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use homing_daemon::doveconf;
use homing_daemon::preflight::Exit;
use homing_settings::import::{Way, import_with};

const LAST_STEP: &str = "last step: when Homing runs, test a right and a wrong password with \
                         `homing check --login USER`";

#[derive(Args)]
pub(super) struct ImportArgs {
    /// dovecot.conf, or the output of `doveconf -n`; - for standard input.
    file: PathBuf,
    /// For Homing as a service of Dovecot's master: no listeners here, and little to change in Dovecot.
    #[arg(long)]
    dovecot_service: bool,
    /// Also in the place of Dovecot's login processes, 2.3 or 2.4: with their listeners, certificates and settings.
    #[arg(long, conflicts_with = "dovecot_service")]
    proxy: bool,
}

pub(super) fn import(args: &ImportArgs) -> ExitCode {
    let way = match (args.dovecot_service, args.proxy) {
        (true, _) => Way::DovecotService,
        (_, true) => Way::Proxy,
        _ => Way::Alone,
    };
    // A pipe can be read only once.
    let ask = |file: &Path| file.is_file().then(|| doveconf::print(file)).flatten();
    match import_with(&args.file, way, &ask) {
        Ok(imported) => {
            print!("{}", imported.toml);
            for note in &imported.notes {
                eprintln!("{note}");
            }
            if way == Way::Proxy {
                eprintln!("{LAST_STEP}");
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("homing: {error}");
            ExitCode::from(Exit::Config.code())
        }
    }
}
