"""Where Homing differs from Dovecot 2.4.1 on purpose.

A row has the reason, who logs in through Homing (empty: nobody), and the names of dialogues, in which * stands for any
text. The test fails if a named dialogue has the same outcome at both proxies, or another login through Homing.
"""

FROM_HEADER = "ann from 192.0.2.9"

# Dovecot accepts these, and Homing does not.
REFUSED = [
    (
        "Servers differ in which of two names they take, so the user's backend would be unknown.",
        "",
        "*: XOAUTH2 with two names",
        "*: OAUTHBEARER with the header n,a=tim,a=tom,",
        "*: OAUTHBEARER with another name as a field",
        "*: SCRAM with a second name",
    ),
    ("What follows the name may be a part of it, behind a raw comma.", "", "*: OAUTHBEARER with the header a=tom,n,"),
    (
        "Dovecot cuts a name or password at NUL, and other servers do not.",
        "",
        r"imap: a LOGIN ann {12+}\r\nPW\x00",
        r"pop3: USER ann\x00|PASS PW",
        r"pop3: USER ann|PASS PW\x00",
    ),
    (
        "Any client may lower the number of proxies, so that a loop ends between proxies that do not trust each other.",
        "",
        'imap: first b ID ("x-proxy-ttl" "1")',
    ),
    (
        "The answer would repeat the tag, and a client's text would begin a line of it.",
        "ann",
        r"sieve: first NOOP {4+}\r\na\r\nb",
    ),
]

# Homing accepts these, and Dovecot does not. Each has only one meaning.
ACCEPTED = [
    (
        "Phones add blanks to a name. Homing drops them, for placement and backend alike.",
        "ann",
        "*: PLAIN with blanks around the name",
        'imap: a LOGIN "ann " PW',
        "pop3: USER  ann|PASS PW",
        "pop3: USER ann |PASS PW",
    ),
    (
        "White space in base64 means nothing. Dovecot ignores it only in some places.",
        "ann",
        *(
            f"{protocol}: {title}"
            for protocol in ("imap", "pop3", "sieve")
            for title in ("base64 before a blank, continued", "base64 before a tab, continued", "LOGIN with blanks *")
        ),
        "*: base64 after a blank, continued",
        "*: base64 with a blank inside, continued",
        "*: base64 with a tab inside, continued",
        *(f"{protocol}: base64 with a CR inside, continued" for protocol in ("imap", "pop3", "submission")),
        "*: base64 with a blank in its padding, continued",
        "submission: base64 after a blank, initial",
        "submission: base64 with a blank in*, initial",
        "submission: base64 with a CR inside, initial",
        r'sieve: AUTHENTICATE "PLAIN"|{26+}\r\nB64\r\n\r\n',
    ),
    (
        "White space in base64 means nothing. Dovecot ignores it only in some places.",
        "annie",
        *(f"{protocol}: base64 before three blanks, continued" for protocol in ("imap", "pop3", "sieve")),
    ),
    (
        "Spare blanks and CRs around the words of a command mean nothing.",
        "ann",
        "imap: a AUTHENTICATE PLAIN  |B64",
        "imap: a AUTHENTICATE  PLAIN B64",
        "pop3: AUTH PLAIN  |B64",
        "submission: first EHLO  client",
        "submission: after EHLO AUTH  PLAIN B64",
        r"submission: after EHLO AUTH PLAIN B64\r\r\n",
    ),
    (
        "A string means the same with quotes and without.",
        "ann",
        'imap: a AUTHENTICATE "PLAIN" B64',
        'imap: a AUTHENTICATE PLAIN "B64"',
        "imap: first b ID (name x)",
        'sieve: AUTHENTICATE "PLAIN" B64',
        'sieve: AUTHENTICATE PLAIN "B64"',
        'sieve: AUTHENTICATE "PLAIN"|B64',
        "sieve: first NOOP tag",
    ),
    *(
        ("A client that sends such text without quotes can log in.", login, f"imap: LOGIN by atoms with {title}")
        for title, login in {
            "a name with a quote": 'ann"smith',
            "a name in UTF-8": "jürgen",
            "a name in Latin-1": "j?rgen",
            "a password with a quote": "user4",
            "a password with a control character": "user11",
            "a password in UTF-8": "user14",
            "a password in Latin-1": "user15",
        }.items()
    ),
    (
        "Words behind a command without arguments mean nothing, as in Dovecot's IMAP.",
        "ann",
        "submission: PLAIN after STARTTLS and a word",
        "submission: after EHLO first RSET now",
    ),
    ("Words behind QUIT mean nothing, as in Dovecot's POP3.", "", "submission: after EHLO QUIT now"),
    ("Homing takes commands of 16 KB, since tokens are long.", "tom", "submission: XOAUTH2 of 4 KB"),
    ("A backend never gets an EHLO name that is no host name.", "ann", r"submission: first EHLO b\xfccher"),
    (
        "The PROXY specification lets a receiver skip these, and use the connection's own addresses.",
        "ann",
        "imap: PROXY v1 UNKNOWNS",
        "imap: PROXY v2 UDP over *",
        "imap: PROXY v2 Unix stream",
        "imap: PROXY v2 Unix datagram",
        "imap: PROXY v2 UNSPEC",
        "imap: PROXY v2 UNSPEC with *",
        "imap: PROXY v2 IPv4 of no transport",
    ),
    ("A PROXY header may have 4096 bytes. Dovecot takes 1500.", FROM_HEADER, "imap: PROXY v2 * a field of 3000 bytes"),
    ("TCP may split a PROXY header. Homing waits for the rest.", FROM_HEADER, "imap: PROXY v? split at *"),
]

# Both accept these or neither, with another result.
OTHERS = [
    ("A mapped address is the IPv4 client's, for limits and bans too.", FROM_HEADER, "imap: PROXY v1 TCP6 ::ffff:*"),
    ("A binary literal is no name. Homing skips its bytes, and Dovecot obeys them.", "", "imap: a LOGIN ~{3+}*"),
]

# Dovecot's outcome varies from run to run, so only Homing's login is checked.
UNSTABLE = [
    (
        "Dovecot 2.4.1 mostly fails at a text in a TLV, with a message about its own bug.",
        FROM_HEADER,
        "imap: PROXY v2 IPv4 with ALPN",
        "imap: PROXY v2 IPv4 with a server name",
        "imap: PROXY v2 IPv4 with an empty server name",
        "imap: PROXY v2 IPv4 with a server name that is no UTF-8",
    ),
]

DIFFERENCES = REFUSED + ACCEPTED + OTHERS + UNSTABLE
