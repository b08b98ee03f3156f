"""What the emulated machines find around them: two networks and an NFS server.

Call this only inside the test's namespaces. It changes the network and the mounts, and its processes end with them.
"""

import os
import subprocess
from pathlib import Path

import manual
from parts.namespaces import ip, mount
from parts.ports import accepts
from patience import wait_until

# Where `tests/setup.sh nfs` unpacks Debian's packages.
UNPACKED = Path("/var/cache/homing/nfs")
LIBRARIES = UNPACKED / "usr/lib/x86_64-linux-gnu"
# The environment of the unpacked programs.
ENVIRONMENT = {
    "PATH": os.defpath,
    "LD_LIBRARY_PATH": f"{LIBRARIES}:{LIBRARIES}/ganesha:{UNPACKED}/usr/lib/ganesha:{UNPACKED}/lib/x86_64-linux-gnu",
    "QEMU_MODULE_DIR": f"{LIBRARIES}/qemu",
}
# Two bridges, so that a backend can lose the proxies and keep its storage.
MAIL_BRIDGE = "mail"
STORAGE_BRIDGE = "storage"
GATEWAY = "10.2.0.1"
# The owner of all mail, as in dovecot.conf.
MAIL_UID = 5000
# Seconds for which the NFS 4 locks of a dead client last. The usual 60 or 90 would only make failovers wait longer.
LEASE_TIME = 20


def make_networks() -> None:
    """Makes both bridges, and gives this machine the addresses of the proxies."""
    ip("link", "set", "lo", "up")
    for proxy in manual.PROXIES:
        ip("address", "add", proxy, "dev", "lo")
    for number, (bridge, address) in enumerate([(MAIL_BRIDGE, GATEWAY), (STORAGE_BRIDGE, manual.NFS_SERVER)]):
        # Without an address of its own a bridge changes it whenever a port leaves.
        ip("link", "add", bridge, "address", f"52:54:00:00:ff:0{number}", "type", "bridge")
        ip("address", "add", f"{address}/24", "dev", bridge)
        ip("link", "set", bridge, "up")
    # Backends see connections from the proxies' network, which they trust.
    for backend in manual.BACKENDS:
        ip("route", "add", backend, "dev", MAIL_BRIDGE, "src", manual.PROXIES[0])


def start_rpcbind(directory: Path) -> None:
    """NFS 3 needs it. It gets an empty /run, and the user that its package would have made."""
    mount("-t", "tmpfs", "-o", "mode=0755", "tmpfs", "/run")
    Path("/run/rpcbind").mkdir()
    users = directory / "passwd"
    users.write_text(Path("/etc/passwd").read_text() + "_rpc:x:64999:65534::/:/bin/false\n")
    mount("--bind", users, "/etc/passwd")
    subprocess.Popen([UNPACKED / "sbin/rpcbind", "-f"], env=ENVIRONMENT)
    wait_until("rpcbind listens", lambda: accepts("127.0.0.1", 111))


def start_nfs_server(directory: Path) -> None:
    """Exports a new directory below this one as /mail, by NFS 3 and 4."""
    start_rpcbind(directory)
    export = directory / "export"
    export.mkdir()
    os.chown(export, MAIL_UID, MAIL_UID)
    settings = directory / "ganesha.conf"
    settings.write_text(f"""
        NFS_CORE_PARAM {{
            Protocols = 3, 4;
            Bind_addr = {manual.NFS_SERVER};
            Mount_Path_Pseudo = true;
            Enable_NLM = false;
            Enable_RQUOTA = false;
            Plugins_Dir = "{LIBRARIES}/ganesha";
        }}
        NFSV4 {{
            Graceless = true;
            Lease_Lifetime = {LEASE_TIME};
            Only_Numeric_Owners = true;
            UseGetpwnam = true;
            DomainName = "example.org";
            RecoveryRoot = "{directory}/recovery";
        }}
        NFS_KRB5 {{
            Active_krb5 = false;
        }}
        EXPORT {{
            Export_Id = 1;
            Path = "{export}";
            Pseudo = /mail;
            Protocols = 3, 4;
            Access_Type = RW;
            Squash = No_Root_Squash;
            SecType = sys;
            FSAL {{ Name = VFS; }}
        }}
    """)
    (directory / "recovery").mkdir()
    files = ["-f", str(settings), "-L", f"{directory}/ganesha.log", "-p", f"{directory}/ganesha.pid"]
    subprocess.Popen([UNPACKED / "usr/bin/ganesha.nfsd", "-F", *files], env=ENVIRONMENT)
    wait_until("the NFS server listens", lambda: accepts(manual.NFS_SERVER, 2049))
