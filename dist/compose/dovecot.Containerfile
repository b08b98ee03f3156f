# Debian's Dovecot 2.4, for compose.yaml.
FROM debian:13-slim
RUN apt-get update && apt-get install -y --no-install-recommends dovecot-imapd && rm -rf /var/lib/apt/lists/*
# A new volume takes the owner of its directory.
RUN useradd --uid 5000 --user-group --home-dir /srv/mail --shell /usr/sbin/nologin vmail && \
    install -d -o vmail -g vmail /srv/mail
CMD ["dovecot", "-F"]
