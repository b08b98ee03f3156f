//! Homing in a container: variables of the environment, mounted secrets, no rights, a CPU quota. Needs root.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use homing::os::threads::allowed;
use homing_kit::authority::Authority;
use homing_kit::http_client::{At, Request};
use homing_kit::manual::block;
use homing_kit::seccomp;
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::process::rig::stage::{Ground, lone_site};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, Site, wait_until};

/// What the kubelet and the runtime do before they start a process in a pod. `$0` is the test's directory, `$1` the
/// program. `/run/password` is mounted as by `subPath`. The last lines leave nothing writable but the volumes.
const MOUNTS: &str = r#"set -e
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs -o mode=755 root /run
mkdir -p /run/secrets/homing /run/homing /run/state /run/config
touch /run/program /run/password
printf secret > /run/source
mount --bind -o ro /run/source /run/password
mount --bind -o ro "$1" /run/program
mount --bind -o ro "$0/secret" /run/secrets/homing
mount --bind -o ro "$0/config" /run/config
mount --bind "$0/state" /run/state
mount -t tmpfs -o mode=2777,gid=2000 empty /run/homing
mount -o remount,bind,ro /run
mount -o remount,bind,ro /
shift
exec "$@""#;

/// A user without an account and without capabilities, with the pod's `fsGroup`.
const AS_POD_USER: &str = "setpriv --reuid 54321 --regid 54321 --groups 2000 --bounding-set -all --no-new-privs \
                           --pdeathsig KILL /run/program";
const FS_GROUP: u32 = 2000;

/// Some of what containerd's default profile denies to a process without capabilities.
const DENIED: [libc::c_long; 9] = [
    libc::SYS_io_uring_setup,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_bpf,
    libc::SYS_keyctl,
    libc::SYS_kcmp,
    libc::SYS_pidfd_getfd,
];

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Writes one version of a volume as the kubelet does, and switches `..data` to it.
fn project(volume: &Path, version: u32, files: &[(&str, &str)], mode: u32) {
    let directory = format!("..2026_01_01_00_00_00.{version}");
    fs::create_dir_all(volume.join(&directory)).unwrap();
    set_mode(volume, 0o2777);
    for (name, text) in files {
        let file = volume.join(&directory).join(name);
        fs::write(&file, text).unwrap();
        chown(&file, None, Some(FS_GROUP)).unwrap();
        set_mode(&file, mode);
        if !volume.join(name).is_symlink() {
            symlink(format!("..data/{name}"), volume.join(name)).unwrap();
        }
    }
    let old = fs::read_link(volume.join("..data"));
    symlink(&directory, volume.join("..data_tmp")).unwrap();
    fs::rename(volume.join("..data_tmp"), volume.join("..data")).unwrap();
    if let Ok(old) = old {
        fs::remove_dir_all(volume.join(old)).unwrap();
    }
}

/// The pod of the manual's page, with HTTP.
struct Pod {
    network: Network,
    _backends: Vec<Backend>,
}

impl Pod {
    fn address(&self, port: u16) -> SocketAddr {
        (self.network.address(1), port).into()
    }

    fn environment(&self, command: &mut Command) {
        command
            .env_remove("HOMING_ADMIN_SOCKET")
            .env("HOMING_EXPAND_ENV", "1")
            .env("STATE_DIRECTORY", "/run/state")
            .env("POD_IP", self.network.address(1).to_string())
            .env("BACKENDS", self.network.address(11).to_string());
    }

    fn configure(&self, site: &Site) {
        let recipe = block("docs/start/install.md", "toml expand-env", "POD_IP");
        let text = format!(
            "imap_backend_port = 10143\nmail_backends_without_tls = \"${{BACKENDS}}\"\n\
             http_tokens = \"/run/secrets/homing/tokens\"\n\
             doveadm_password_file = \"/run/password\"\n\
             ssl_ticket_secret_file = \"/run/secrets/homing/tickets\"\n{recipe}\
             [[listener]]\ntype = \"http\"\naddress = \"${{POD_IP}}:8080\"\nallow = \"127.0.0.0/8\"\n"
        );
        project(&site.path("config"), 1, &[("homing.toml", &text)], 0o644);
        fs::create_dir(site.path("state")).unwrap();
        chown(site.path("state"), None, Some(FS_GROUP)).unwrap();
        set_mode(&site.path("state"), 0o2777);
    }

    /// A new certificate, and this token without a final newline.
    fn renew_secret(&self, site: &Site, version: u32, token: &str, mode: u32) {
        let authority = Authority::new();
        let (certificate, key) = authority.give(self.network.address(1).into());
        let files = [
            ("tls.crt", &*(certificate + &authority.pem())),
            ("tls.key", key.trim_end()),
            ("ca.crt", &authority.pem()),
            ("tokens", &format!("prometheus read {token}")),
            (
                "tickets",
                &format!("3f9a1c07d2b84e65a0c19b7e5d24f683{version}"),
            ),
        ];
        project(&site.path("secret"), version, &files, mode);
    }

    fn start(&self, site: Site) -> Homing {
        // Its child is the first process of the new namespace, and ends with it.
        let mut command = Command::new("timeout");
        command.args(["-s", "KILL", "300", "sh", "-c", MOUNTS]);
        command.arg(site.path("")).arg(PROGRAM);
        command.args(AS_POD_USER.split_whitespace());
        command.args(["run", "-c", "/run/config/homing.toml"]);
        self.environment(&mut command);
        let namespaces = || Ok(unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID)?);
        // SAFETY: the closure only makes a system call.
        unsafe { command.pre_exec(namespaces) };
        seccomp::forbid(&mut command, &DENIED, seccomp::errno(libc::EPERM));
        Homing::start(site, command)
    }

    /// As `kubectl exec` runs a command. It must succeed.
    fn exec(&self, homing: &Homing, words: &str) -> String {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--pid", "-t", &first_process(homing).to_string()]);
        command.args(AS_POD_USER.split_whitespace());
        command.args(words.split(' '));
        command.args(["-c", "/run/config/homing.toml"]);
        self.environment(&mut command);
        let (status, out, error) = run(command);
        assert_eq!(status, 0, "{words}: {out}{error}");
        out
    }

    fn certificate(&self) -> Vec<u8> {
        let client = Client::connect(self.address(1143)).0;
        client.start_tls("mail.example.org").1
    }

    fn status_with(&self, token: &str) -> u16 {
        let request = Request::new("GET", "/metrics").token(token);
        request.send(&At::Tcp(self.address(8080))).status
    }
}

fn first_process(homing: &Homing) -> Pid {
    let children = format!("/proc/{0}/task/{0}/children", homing.pid());
    let children = fs::read_to_string(children).unwrap();
    Pid::from_raw(children.trim().parse().unwrap())
}

/// Stops the container, and returns its log.
fn stop(homing: &mut Homing) -> String {
    kill(first_process(homing), Signal::SIGTERM).unwrap();
    let status = format!("/proc/{}/status", homing.pid());
    wait_until("the container has ended", || {
        fs::read_to_string(&status).unwrap().contains("zombie")
    });
    homing.log()
}

#[test]
fn a_pod_without_rights_serves_follows_its_secret_and_keeps_its_state() {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let site = ground.site;
    let pod = Pod {
        network: ground.network,
        _backends: ground.backends,
    };
    let [first, second] = ["1", "2"].map(|digit| digit.repeat(40));
    pod.configure(&site);
    pod.renew_secret(&site, 1, &first, 0o440);
    let mut homing = pod.start(site);
    drop(Client::log_in(pod.address(1143), "ann"));
    assert_eq!(pod.status_with(&first), 200);
    let report = pod.exec(&homing, "check --security");
    assert!(report.contains("no security findings"), "{report}");

    let certificate = pod.certificate();
    pod.renew_secret(&homing.site, 2, &second, 0o644);
    homing.wait_log("reload: done");
    assert_eq!(pod.status_with(&second), 200);
    assert_eq!(pod.status_with(&first), 401);
    wait_until("clients get the new certificate", || {
        pod.certificate() != certificate
    });
    let report = pod.exec(&homing, "check --security");
    assert!(report.contains("no security findings"), "{report}");
    // Landlock depends on the kernel.
    let is_complaint = |line: &&str| {
        let is_expected = line.contains("needs Linux 5.13") || line.contains("a wrong token");
        (line.contains("WARN") || line.contains("ERROR")) && !is_expected
    };
    let log = homing.log();
    assert!(log.contains("INFO") && log.contains("serving by epoll"));
    assert_eq!(log.lines().find(is_complaint), None);

    pod.renew_secret(&homing.site, 3, "too short", 0o644);
    homing.wait_log("nothing was changed");
    assert_eq!(pod.status_with(&second), 200);

    let mut idle = Client::log_in(pod.address(1143), "ann");
    let hook = block("docs/start/install.md", "preStop", "drain").replace("20s", "3s");
    pod.exec(&homing, hook.trim().trim_start_matches("homing "));
    assert_eq!(
        pod.exec(&homing, "user sessions --local --json").trim(),
        "[]"
    );
    wait_until("the client is disconnected", || idle.is_cut_off());
    let refused = TcpStream::connect(pod.address(1143)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    let log = stop(&mut homing);
    assert!(log.contains("stopped"), "{log}");

    // The kubelet gives fsGroup the right to write at each mount.
    let next = Site::new();
    for volume in ["config", "state"] {
        fs::rename(homing.site.path(volume), next.path(volume)).unwrap();
    }
    set_mode(&next.path("state/state"), 0o660);
    pod.renew_secret(&next, 4, &second, 0o440);
    let mut homing = pod.start(next);
    wait_until("the user is known", || {
        pod.exec(&homing, "map --json").contains("hash")
    });
    stop(&mut homing);

    // Another group has no such right.
    let last = Site::new();
    for volume in ["config", "state"] {
        fs::rename(homing.site.path(volume), last.path(volume)).unwrap();
    }
    chown(last.path("state/state"), None, Some(FS_GROUP + 1)).unwrap();
    set_mode(&last.path("state/state"), 0o660);
    pod.renew_secret(&last, 5, &second, 0o440);
    let mut homing = pod.start(last);
    homing.wait_log("others may write to it (mode 660)");
    assert_eq!(pod.exec(&homing, "map --json").trim(), "[]");
}

#[test]
fn a_host_whose_files_only_look_like_a_volume_is_audited_as_ever() {
    let network = Network::claim();
    let site = lone_site(&network);
    set_mode(&site.path(""), 0o755);
    let files = [("tickets", &*"7".repeat(64))];
    project(&site.path("secret"), 1, &files, 0o644);
    let file = format!("{:?}", site.path("secret/tickets"));
    let site = site.set("ssl_ticket_secret_file", &file);
    let said = check(&site, &["--security"], &[]).1;
    assert!(said.contains("every local user can change"), "{said}");
    set_mode(&site.path("secret/tickets"), 0o644);
    let (_, _, said) = run(site.command());
    assert!(said.contains("all local users can access it"), "{said}");
}

#[test]
fn a_pattern_finds_each_certificate_of_a_volume_once() {
    let network = Network::claim();
    let site = lone_site(&network);
    let (certificate, key) = Authority::new().give(network.address(1).into());
    let files = [("tls.pem", &*(certificate + &key))];
    project(&site.path("secret"), 1, &files, 0o644);
    fs::create_dir(site.path("secret/..data/a")).unwrap();
    fs::copy(
        site.path("secret/tls.pem"),
        site.path("secret/..data/a/tls.pem"),
    )
    .unwrap();
    symlink("..data/a", site.path("secret/a")).unwrap();
    let pattern = format!("{:?}", site.path("secret/*/tls.pem"));
    let mut proxy = site.set("ssl_server_cert_file", &pattern).start();
    let line = proxy.wait_log("certificates for mail clients: ");
    assert!(line.ends_with(": 1"), "{line}");
}

/// The exit status of `homing check`, and what it says.
fn check(site: &Site, flags: &[&str], variables: &[(&str, &str)]) -> (i32, String) {
    site.write();
    let mut command = Command::new(PROGRAM);
    command.arg("check").arg(site.config()).args(flags);
    command.envs(variables.iter().copied());
    let (status, out, error) = run(command);
    (status, out + &error)
}

#[test]
fn variables_are_replaced_in_values_and_stay_text() {
    let network = Network::claim();
    let with = |value: &str, text: &str| {
        let site = lone_site(&network).set("io_driver", value);
        let site = site.append("# ${IN_A_COMMENT}\n");
        check(&site, &["--expand-env"], &[("X", text), ("Y", "poll")])
    };
    assert_eq!(with("'e${Y}${X}'", "").0, 0);
    for (value, text, expected) in [
        ("'${X}'", "${Y}", "${Y}"),
        ("'$${X} $X $$ ${X}'", "x", "${X} $X $$ x"),
        ("'${X}'", "auto' #", "auto' #"),
        ("\"${X}\"", "auto\"\nsandbox = \"no", ":10: io_driver: "),
        (
            "'${X}${MISSING}'",
            "x",
            ":10: io_driver: The environment variable MISSING is not set",
        ),
        ("'${X:-auto}'", "x", "Invalid variable \"${X:-auto}\""),
        ("'${}'", "x", "Invalid variable \"${}\""),
        ("'${X'", "x", "Invalid variable \"${X\""),
        ("${X}", "auto", "has no quotes"),
        (
            &format!("'{}'", "${X}".repeat(50)),
            &"x".repeat(100_000),
            "bytes longer",
        ),
    ] {
        let (status, said) = with(value, text);
        assert!(status == 78 && said.contains(expected), "{value}: {said}");
    }
    let site = lone_site(&network).set("cores", "\"${X}\"");
    assert_eq!(check(&site, &["--expand-env"], &[("X", "3")]).0, 0);
    let said = check(&site, &[], &[("X", "3")]).1;
    assert!(said.contains("only with --expand-env"), "{said}");
}

#[test]
fn a_reload_an_upgrade_and_the_keeper_keep_the_flag() {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let site = ground.site.alone().arg("--expand-env");
    let site = site.set("log_level", "\"${LEVEL}\"");
    set_mode(&site.path(""), 0o755);
    let mut command = site.command();
    let own = ground.network.address(1);
    command.env("LEVEL", "info").env("OWN", own.to_string());
    let mut line = Line::start_with(site, command);
    line.signal(Signal::SIGHUP);
    wait_until("the reload is done", || {
        line.log().contains("reload: done, 0 differences")
    });
    // Only the keeper may bind this port, and it reads the file itself.
    let listener = "[[listener]]\ntype = \"imap\"\naddress = \"${OWN}:143\"\n";
    fs::write(line.site.config(), line.site.text() + listener).unwrap();
    line.upgrade();
    Client::log_in((own, 143).into(), "ann");
}

#[test]
fn cores_follow_a_cpu_quota_and_are_not_pinned_under_one() {
    // The files as the kernel shows them in a container: no machine has both versions with the CPU controller.
    let version_1 = |quota: &str| {
        format!(
            "echo 1:cpu,cpuacct:/ > own; mkdir cpu; echo {quota} > cpu/cpu.cfs_quota_us; \
             echo 100000 > cpu/cpu.cfs_period_us"
        )
    };
    let version_2 = |quota: &str| {
        format!("echo 0::/ > own; echo cpu > cgroup.controllers; echo {quota} 100000 > cpu.max")
    };
    let network = Network::claim();
    for (files, cores) in [
        (version_1("150000"), 1),
        (version_2("50000"), 1),
        (version_2("max"), allowed().len()),
    ] {
        let site = lone_site(&network).set("cores", "0");
        site.write();
        let script = format!(
            "set -e; mount -t tmpfs groups /sys/fs/cgroup; cd /sys/fs/cgroup; {files}; \
             mount --bind own /proc/$$/cgroup; exec \"$@\""
        );
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", &script, "sh", PROGRAM]);
        command.args(site.command().get_args());
        let mut homing = Homing::start(site, command);
        homing.wait_log(&format!("ready: {cores} serving core"));
        let cpus = |task: fs::DirEntry| {
            let status = fs::read_to_string(task.path().join("status")).ok()?;
            let list = status.split_once("Cpus_allowed_list:")?.1;
            Some(list.lines().next()?.to_owned())
        };
        let tasks = fs::read_dir(format!("/proc/{}/task", homing.pid())).unwrap();
        let masks: Vec<String> = tasks.flatten().filter_map(cpus).collect();
        let is_pinned = masks.iter().any(|mask| *mask != masks[0]);
        assert_eq!(is_pinned, cores > 1, "{files}: {masks:?}");
        homing.stop();
    }
}
