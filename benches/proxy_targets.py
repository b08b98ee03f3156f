"""The proxies that Homing is compared with, as Debian 13 has them."""

import dataclasses
import pathlib
import subprocess
import sys

import backend_trust
from proxy_rig import BACKENDS, DEBIAN, DIST, MOCK_PORTS, Target

PACKAGES = ["nginx-light", "libnginx-mod-mail", "libnginx-mod-stream", "haproxy"]
RELAY = "bare relay"
# Homing verifies backends at its own machine only if a CA is named.
VERIFY = 'ssl_client_ca_file = "{dir}/ca.pem"\n'

NGINX = """
daemon off;
worker_processes 1;
load_module /usr/lib/nginx/modules/ngx_mail_module.so;
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
error_log {dir}/error.log info;
pid {dir}/nginx.pid;
events {{ worker_connections 20000; }}
mail {{
    auth_http {auth}:8143/;
    ssl_certificate {dir}/cert.pem;
    ssl_certificate_key {dir}/key.pem;
    ssl_protocols TLSv1.2 TLSv1.3;
    server {{ listen {address}:143 backlog=65535; protocol imap; }}
    server {{ listen {address}:993 ssl backlog=65535; protocol imap; }}
}}
stream {{
    server {{ listen {address}:24; proxy_pass {auth}:24; }}
}}
"""
HAPROXY = """
global
    nbthread 1
    maxconn 9900
    log stdout format raw local0
defaults
    mode tcp
    log global
    option tcplog
    timeout connect 5s
    timeout client 1h
    timeout server 1h
listen lmtp
    bind {address}:24
    server lmtp {auth}:24
frontend plain
    bind {address}:143 backlog 65535
    default_backend mail
frontend tls
    bind {address}:993 backlog 65535 ssl crt {dir}/both.pem
    default_backend mail
backend mail
    balance roundrobin
"""
DOVECOT = """
dovecot_config_version = 2.4.1
dovecot_storage_version = 2.4.1
base_dir = {dir}/run
state_dir = {dir}/state
log_path = {dir}/dovecot.log
protocols = imap lmtp
listen = {address}
ssl = yes
ssl_server_cert_file = {dir}/cert.pem
ssl_server_key_file = {dir}/key.pem
ssl_client_ca_file = {dir}/ca.pem
auth_allow_cleartext = yes
auth_mechanisms = plain
default_vsz_limit = 8G
default_client_limit = 19900
lmtp_proxy = yes
passdb static {{
  fields {{
    nopassword = y
    proxy = y
    FIELDS
  }}
}}
service imap-login {{
  restart_request_count = unlimited
  process_min_avail = 1
  process_limit = 1
  client_limit = 19900
  inet_listener imap {{
    port = 143
  }}
  inet_listener imaps {{
    port = 993
    ssl = yes
  }}
}}
service lmtp {{
  restart_request_count = unlimited
  inet_listener lmtp {{
    port = 24
  }}
}}
"""


def nginx() -> Target:
    """Its mail proxy has no TLS to backends. It relays LMTP as TCP."""
    return Target("nginx", "nginx.conf", NGINX, ["nginx", "-c", "{file}", "-p", "{dir}/", "-e", "{dir}/error.log"])


def haproxy(backends: list[str], tls_port: int | None = None) -> Target:
    """It relays TCP, and knows no users. For lack of STARTTLS it needs a port with implicit TLS."""
    verify = f"verify required ca-file {{dir}}/ca.pem verifyhost {backend_trust.NAME}"
    how = f"{tls_port} ssl {verify}" if tls_port else "143"
    servers = "".join(f"    server b{number} {ip}:{how}\n" for number, ip in enumerate(backends))
    return Target("haproxy", "haproxy.cfg", HAPROXY + servers, ["haproxy", "-db", "-f", "{file}"])


def dovecot(backend: str, starttls_port: int | None = None) -> Target:
    """It has one backend. Without a port for STARTTLS it uses the protocol's own, without TLS."""
    fields = [f"host = {backend}"]
    if starttls_port:
        fields += [f"port = {starttls_port}", "starttls = yes"]
    else:
        fields += ["port = %{{protocol | if('eq', 'lmtp', '24', '143')}}"]
    text = DOVECOT.replace("FIELDS", "\n    ".join(fields))
    return Target("dovecot", "dovecot.conf", text, ["dovecot", "-F", "-c", "{file}"])


def relay(program: pathlib.Path = DIST / "uring_relay", seconds: int = 7200) -> Target:
    """It knows no mail: what the kernel and TLS cost, which no proxy can avoid."""
    return Target(RELAY, "none", "", [str(program), "{address}:143", "{auth}:143", str(seconds),
                                      "{address}:993", "{dir}/cert.pem", "{dir}/key.pem"], False)


def with_plain_backends() -> list[Target]:
    return [nginx(), haproxy(BACKENDS), dovecot(BACKENDS[0])]


def for_a_mass_login() -> list[Target]:
    """By default nginx accepts one client in each turn of its loop, so that its listen queue would overflow."""
    eager = dataclasses.replace(nginx(), text=NGINX.replace("events {{", "events {{ multi_accept on;"))
    return [eager, haproxy(BACKENDS), dovecot(BACKENDS[0])]


def with_tls_backends(port_offset: int) -> list[Target]:
    return [haproxy(BACKENDS, MOCK_PORTS["imaps"] + port_offset),
            dovecot(BACKENDS[0], MOCK_PORTS["imap-starttls"] + port_offset)]


def install() -> None:
    """Puts them where Dovecot 2.4 is already."""
    files = ["sbin/haproxy", "lib/nginx/modules/ngx_mail_module.so", "lib/nginx/modules/ngx_stream_module.so"]
    if all((DEBIAN / "usr" / file).exists() for file in files):
        return
    policy = DEBIAN / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"}
    for command in (["update"], ["install", "-y", "--no-install-recommends", *PACKAGES]):
        apt = ["apt-get", "-q", "-o", "Acquire::Check-Valid-Until=false", *command]
        subprocess.run(["chroot", str(DEBIAN), *apt], check=True, env=environment, stdout=sys.stderr)
