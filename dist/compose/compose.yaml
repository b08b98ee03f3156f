# One Homing before two Dovecots that share their mail. docs/guides/containers.md says how to start it.
name: mail

x-dovecot: &dovecot
  build:
    context: .
    dockerfile: dovecot.Containerfile
  restart: unless-stopped
  volumes:
    - ./dovecot.conf:/etc/dovecot/dovecot.conf:ro
    - ./users:/etc/dovecot/users:ro
    - mail:/srv/mail

services:
  homing:
    image: homing
    pull_policy: build
    build:
      context: ../..
      dockerfile: dist/oci/Containerfile
    restart: unless-stopped
    ports:
      - "143:143"
      - "993:993"
    networks:
      default:
        # dovecot.conf trusts this address.
        ipv4_address: 172.29.143.2
    volumes:
      - ./homing.toml:/etc/homing/homing.toml:ro
      - state:/var/lib/homing
    user: homing
    read_only: true
    tmpfs:
      - /run/homing:mode=1777
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    sysctls:
      net.ipv4.ip_unprivileged_port_start: "0"

  dovecot-1: *dovecot
  dovecot-2: *dovecot

networks:
  default:
    ipam:
      config:
        - subnet: 172.29.143.0/24
          # The Dovecots get any address of this range, so none takes the proxy's.
          ip_range: 172.29.143.128/25

volumes:
  mail:
  state:
