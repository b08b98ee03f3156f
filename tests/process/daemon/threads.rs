//! The threads of a proxy: their CPUs, what they may wait for, and who may read their memory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;

use homing::os::threads::allowed;
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;

use crate::process::rig::io_uring::proxies_get_io_uring;
use crate::process::rig::stage::{Stage, lone, lone_site, open_to_all};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;

/// The CPUs of each thread, by its name.
fn threads(pid: u32) -> BTreeMap<String, Vec<Vec<usize>>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for task in fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten() {
        let tid = task.file_name().to_string_lossy().parse().unwrap();
        // Some threads live for a moment.
        let name = fs::read_to_string(task.path().join("comm"));
        if let (Ok(name), Ok(set)) = (name, sched_getaffinity(Pid::from_raw(tid))) {
            let cpus = (0..CpuSet::count()).filter(|&cpu| set.is_set(cpu).unwrap());
            all.entry(name.trim().to_owned())
                .or_default()
                .push(cpus.collect());
        }
    }
    all
}

/// What is wrong with the threads of a process of two cores, or an empty list.
fn faults(pid: u32, has_lookups: bool) -> Vec<String> {
    let (cpu, last) = (
        |core: usize| allowed()[core % allowed().len()],
        allowed()[allowed().len() - 1],
    );
    let mut pinned = BTreeMap::from([("homing".to_owned(), last), (format!("ring-{last}"), last)]);
    for core in 0..2 {
        pinned.insert(format!("mail-{core}"), cpu(core));
        pinned.extend(has_lookups.then(|| (format!("serve-{core}-{}", cpu(core)), cpu(core))));
    }
    let mut found = threads(pid);
    let mut faults = Vec::new();
    // Each glommio executor has one, on its own CPU. Without io_uring there is none.
    let mut helpers = found.remove("blocking").unwrap_or_default().concat();
    let mut executors: Vec<usize> = pinned.values().copied().collect();
    helpers.sort_unstable();
    executors.sort_unstable();
    if helpers != executors && proxies_get_io_uring() {
        faults.push(format!("executors on {helpers:?}"));
    }
    for (name, cpu) in pinned {
        let cpus = found.remove(&name);
        faults.extend((cpus != Some(vec![vec![cpu]])).then(|| format!("{name}: {cpus:?}")));
    }
    for (name, cpus) in found {
        let is_wrong = name == "http" || cpus.iter().any(|it| it != allowed());
        faults.extend(is_wrong.then(|| format!("{name}: {cpus:?}")));
    }
    faults
}

/// A new thread sets its name and its CPUs itself.
fn wait_for_threads(pid: u32, has_lookups: bool) {
    let mut last = Vec::new();
    wait_until("each thread has its CPUs", || {
        let found = faults(pid, has_lookups);
        if found != last {
            eprintln!("{found:?}");
        }
        last = found;
        last.is_empty()
    });
}

/// The kernel gives this file to root while a process is not dumpable.
fn is_dumpable(pid: u32) -> bool {
    let owner = |path: String| fs::metadata(path).unwrap().uid();
    assert_ne!(owner(format!("/proc/{pid}")), 0, "it runs as root");
    owner(format!("/proc/{pid}/mem")) != 0
}

#[test]
fn a_pure_proxy_has_one_pinned_thread_for_each_core_also_after_an_upgrade() {
    let network = Network::claim();
    let site = lone_site(&network);
    open_to_all(&site);
    let mut line = Line::start(site);
    for _ in 0..2 {
        wait_for_threads(line.main(), false);
        assert!(!threads(line.main()).contains_key("admin"));
        assert!(!is_dumpable(line.main()));
        line.upgrade();
    }
    assert!(!line.stop().contains("Skipping"), "a warning of glommio");
}

#[test]
fn listeners_for_dovecot_add_one_thread_for_each_core() {
    let stage = Stage::start(|site| site);
    wait_for_threads(stage.homing.pid(), true);
}

#[test]
fn sessions_are_spread_over_the_cores() {
    let stage = Stage::start(lone);
    let log_in = |n| Client::log_in(stage.imap, &format!("user{n}"));
    let _clients: Vec<Client> = (0..20).map(log_in).collect();
    wait_until("each core has about half", || {
        let counts = stage.metrics("homing_mail_connections{");
        let count = |it: &String| it.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap();
        counts.len() == 2 && counts.iter().all(|it| (8.0..=12.0).contains(&count(it)))
    });
}
