"""Each protocol's own commands. In the tables, PW stands for the password and B64 for a message of PLAIN."""

from .accounts import NAMES, PASSWORD, PASSWORDS, owner
from .sasl import plain
from .wire import IMAP, POP3, SIEVE, SUBMISSION, Dialogue, in_pieces, pipelined


def filled(text):
    """A command of a table as it is sent. It gets CR LF unless it has a line end."""
    data = text.encode("latin-1").replace(b"PW", PASSWORD).replace(b"B64", plain())
    return data if data.endswith(b"\n") else data + b"\r\n"


def quoted(text):
    return b'"%s"' % text.replace(b"\\", b"\\\\").replace(b'"', b'\\"')


def table(logins, before, login):
    """`logins` have | between their steps. Each command of `before` is followed by `login`."""
    for text in logins:
        yield ascii(text)[1:-1][:80], *map(filled, text.split("|"))
    for text in before:
        yield "first " + ascii(text)[1:-1][:80], *map(filled, f"{text}|{login}".split("|"))


def credentials():
    """Titles, names and passwords."""
    yield from ((f"a name {title}", name, PASSWORD) for title, name in NAMES.items())
    yield from ((f"a password {title}", owner(it), it) for title, it in PASSWORDS.items())


IMAP_LOGINS = [
    *(f"{tag} LOGIN ann PW" for tag in ["1", "A.b-c_d", "a]", "[a", "a}", "a+", "+", "*", "a%", "\xe4", "LOGIN"]),
    *(f"{tag} LOGIN ann PW" for tag in ["~!#$&',/:;<=>?@^`", "t" * 64, "t" * 65, "a\x7f", '"a"']),
    *["a login ann PW", "a LoGiN ANN PW", "a LOGIN ann PW\n", "a LOGIN ann PW ", "a LOGIN ann  PW", "a LOGIN  ann PW"],
    *["a  LOGIN ann PW", " a LOGIN ann PW", "a LOGIN\tann\tPW", "a LOGIN ann PW more", "a LOGIN ann", "a LOGIN"],
    *['a LOGIN "ann" "PW"', 'a LOGIN "ann""PW"', 'a LOGIN "ann"PW', 'a LOGIN "a\\nn" PW', 'a LOGIN ann ""'],
    *['a LOGIN "ann" "PW" ', 'a LOGIN ann "PW', "a LOGIN (ann) PW", "a LOGIN ann PW\r\r\n", 'a LOGIN "ann " PW'],
    *["a LOGIN {3}|ann {11}|PW", "a LOGIN {3}\n|ann {11}\n|PW\n", "a LOGIN {3+}\r\nann {11+}\r\nPW"],
    *["a LOGIN {3+}\nann {11}|PW", "a LOGIN {003}|ann PW", 'a LOGIN {3+}\r\nann "PW"', "a LOGIN {3+}\r\nannPW"],
    *["a LOGIN ann {0+}\r\n\r\n", "a LOGIN ann {11+}\r\nPW ", "a LOGIN ~{3+}\r\nann PW", "a LOGIN ann {12+}\r\nPW\0"],
    *["a authenticate PLAIN B64", "a AUTHENTICATE PLAIN B64\n", "a AUTHENTICATE PLAIN  |B64", "a AUTHENTICATE"],
    *["a AUTHENTICATE  PLAIN B64", 'a AUTHENTICATE "PLAIN" B64', 'a AUTHENTICATE PLAIN "B64"'],
    *["a AUTHENTICATE PLAIN B64\r\r\n", "a LOGOUT", "a logout now"],
]
IMAP_BEFORE = [
    *["b CAPABILITY", "b capability more", "b NOOP", "b NOOP more", "b NOOP ", "b noop\n", 'b NOOP (a (b "c"))'],
    *["b NOOP {1}|x", "b ENABLE UTF8=ACCEPT", "b ENABLE", "b ID NIL", "b id nil", "b ID ()", "b ID", "b ID NIL "],
    *['b ID ("name" "x")', 'b ID ("name" NIL)', "b ID (name x)", 'b ID ("name")', 'b ID ( "name" "x" )'],
    *['b ID ("name" {1}|x)', 'b ID ("name" {1+}\r\nx "os" "y")', 'b ID ("name" "\xc3\xa4")', 'b ID ("a" "1" "a" "2")'],
    *['b ID ("name""x")', 'b ID ("name" "x") more', 'b ID "name" "x"', 'b ID ("name" ("x"))', 'b ID ("name" "x"'],
    *['b ID ("x-originating-ip" "192.0.2.7")', 'b ID ("x-proxy-ttl" "1")', 'b ID ("x-proxy-ttl" "none")'],
    *["b ID (" + " ".join(f'"key{number}" "{"v" * 300}"' for number in range(30)) + ")", "b ID NIL|c ID NIL"],
    *["", "\n", "|", "||", " ", "b", "b ", "b SELECT INBOX", "b NAMESPACE|c LIST \"\" *", "b X|c X|d X", "DONE"],
    *["b COMPRESS DEFLATE", "b X|c NOOP|d X|e NOOP|f X", "|".join(["b NOOP"] * 30), "b LOGIN ben wrong"],
]
POP3_LOGINS = [
    *["USER ann|PASS PW", "user ANN|pass PW", "USER ann\n|PASS PW\n", "USER ben|USER ann|PASS PW", "PASS PW"],
    *["USER  ann|PASS PW", "USER ann |PASS PW", "USER ann|PASS  PW", "USER ann|PASS PW ", "USER\tann|PASS\tPW"],
    *["USER ann|CAPA|PASS PW", "USER ann|X|PASS PW", "USER ann|PASS wrong|PASS PW", "USER|PASS PW", "USER ann|PASS"],
    *["USER ann|PASS PW\r\r\n", "USER ann\0|PASS PW", "USER ann|PASS PW\0", "USER ben|AUTH PLAIN B64", " USER ann"],
    *["USER ann|AUTH PLAIN|*|PASS PW", "auth PLAIN B64", "AUTH PLAIN  |B64", "AUTH PLAIN B64\r\r\n", "quit"],
    "QUIT now",
]
POP3_BEFORE = [
    *["CAPA", "capa more", "CAPA\n", "CAPA\r\r\n", "AUTH", "AUTH ", "auth\n", "NOOP", "STAT", "UTF8", "LANG", "", "|"],
    *["X|X|X", "X|X|CAPA|X|X", "X|X|AUTH|X", "APOP ann " + "0" * 32, "XCLIENT ADDR=192.0.2.7", "XOIP 192.0.2.7"],
    *["USER ben|PASS wrong", "AUTH  PLAIN"],
]
HELLOS = [
    *["ehlo client", "HELO client.example.org", "EHLO [192.0.2.7]", "EHLO [IPv6:2001:db8::7]", "EHLO 192.0.2.7"],
    *["EHLO my_pc", "EHLO client.example.org.", "EHLO Ann's PC", "EHLO b\xc3\xbccher.example", "EHLO b\xfccher"],
    *["EHLO -", "EHLO [", "EHLO <client>", "EHLO a=b+c", "EHLO " + "h" * 300, "EHLO client\n", "EHLO client "],
    *["EHLO  client", "EHLO\tclient", "EHLO client\t", "EHLO", "EHLO ", "HELO", "EHLO one|EHLO two"],
    *["HELO one|EHLO two", "EHLO one|HELO two", "NOOP", "NOOP|EHLO client", "RSET|EHLO client", "LHLO client"],
    " EHLO client",
]
SUBMISSION_LOGINS = [
    *["auth PLAIN B64", "AUTH PLAIN B64\n", "AUTH  PLAIN B64", "AUTH\tPLAIN\tB64", "AUTH PLAIN  |B64", "AUTH"],
    *["AUTH=PLAIN B64", "AUTH PLAIN B64\r\r\n", "quit", "QUIT ", "QUIT now"],
]
SUBMISSION_BEFORE = [
    *["NOOP", "noop more", "NOOP ", "RSET", "RSET ", "RSET now", "HELP", "VRFY ann", "EXPN all", "ETRN example", ""],
    *["MAIL FROM:<ann@example.org>", "MAIL FROM:<>|RCPT TO:<ben@example.org>|DATA", "BDAT 0 LAST", "X", "X|X|X|X|X"],
    *["XCLIENT ADDR=192.0.2.7", "BDAT 6 LAST\r\nNOOP", "BURL imap://x LAST"],
]
SIEVE_LOGINS = [
    *['authenticate "PLAIN" "B64"', 'AUTHENTICATE "PLAIN" "B64"\n', 'AUTHENTICATE "PLAIN" "B64" ', "AUTHENTICATE"],
    *['AUTHENTICATE "PLAIN" {24+}\r\nB64', 'AUTHENTICATE "PLAIN" {24}\r\nB64', 'AUTHENTICATE "PLAIN" {24+}\nB64\n'],
    *['AUTHENTICATE "PLAIN" {26+}\r\nB64\r\n\r\n', 'AUTHENTICATE "PLAIN" {024+}\r\nB64', 'AUTHENTICATE "PLAIN" B64'],
    *['AUTHENTICATE {5+}\r\nPLAIN "B64"', "AUTHENTICATE {5+}\r\nPLAIN {24+}\r\nB64", 'AUTHENTICATE PLAIN "B64"'],
    *['AUTHENTICATE  "PLAIN"  "B64"', 'AUTHENTICATE "PLAIN""B64"', 'AUTHENTICATE "PLAIN" "B64" "more"'],
    *['AUTHENTICATE "PLAIN"|{24+}\r\nB64', 'AUTHENTICATE "PLAIN"|{24}\r\nB64', 'AUTHENTICATE "PLAIN"|B64'],
    *['AUTHENTICATE "PLAIN"|"B64" ', 'AUTHENTICATE "PLAIN"| "B64"', 'AUTHENTICATE "PLAIN" |"B64"', "logout"],
    *['AUTHENTICATE "PLAIN"|{26+}\r\nB64\r\n\r\n', 'AUTHENTICATE "PLAIN"|"B64" "more"', ' AUTHENTICATE "PLAIN" "B64"'],
    *["LOGOUT ", 'LOGOUT "now"'],
]
SIEVE_BEFORE = [
    *["CAPABILITY", "capability\n", "CAPABILITY ", 'CAPABILITY "more"', "NOOP", 'NOOP "tag"', "NOOP {3+}\r\ntag"],
    *["NOOP tag", 'NOOP ""', 'NOOP "a\\"b"', 'NOOP "\xc3\xa4"', 'NOOP "a\tb"', 'NOOP "a" "b"', "NOOP {4+}\r\na\r\nb"],
    *["LISTSCRIPTS", 'HAVESPACE "a" 1', "UNAUTHENTICATE", "X|X", "X|X|X", "X|X|NOOP|X|X", "XCLIENT ADDR=192.0.2.7"],
    *['AUTHENTICATE "PLAIN"|*', 'AUTHENTICATE "PLAIN"|{1+}\r\n*', "", " "],
]


def imap():
    login = filled("a LOGIN ann PW")
    yield from table(IMAP_LOGINS, IMAP_BEFORE, "a LOGIN ann PW")
    for title, user, password in credentials():
        literals = b"a LOGIN {%d+}\r\n%s {%d}\r\n" % (len(user), user, len(password))
        yield f"LOGIN by literals with {title}", literals, password + b"\r\n"
        if b"\n" not in password:
            yield f"LOGIN by quoted strings with {title}", b"a LOGIN %s %s\r\n" % (quoted(user), quoted(password))
        if not set(b" \n") & set(user + password) and not password.endswith(b"}"):
            yield f"LOGIN by atoms with {title}", b"a LOGIN %s %s\r\n" % (user, password)
    yield "LOGIN with literals byte by byte", in_pieces(filled("a LOGIN {3+}\r\nann {11+}\r\nPW"), 1)
    yield "LOGIN amid a pipeline", pipelined(filled("b CAPABILITY"), filled("c ID NIL"), login, filled("d NAMESPACE"))
    yield "LOGIN twice in a pipeline", pipelined(login, filled("b LOGIN ben PW"))
    yield "LOGIN behind a wrong one in a pipeline", pipelined(filled("b LOGIN ben wrong"), login)


def pop3():
    yield from table(POP3_LOGINS, POP3_BEFORE, "USER ann|PASS PW")
    for title, user, password in credentials():
        if b"\n" not in password:
            yield f"USER and PASS with {title}", b"USER %s\r\n" % user, b"PASS %s\r\n" % password
    yield "USER and PASS amid a pipeline", pipelined(*map(filled, ["CAPA", "USER ann", "PASS PW", "STAT", "NOOP"]))
    yield "USER and PASS byte by byte", in_pieces(filled("USER ann"), 1), in_pieces(filled("PASS PW"), 1)


def submission():
    yield from table([], HELLOS, "AUTH PLAIN B64")
    for title, *steps in table(SUBMISSION_LOGINS, SUBMISSION_BEFORE, "AUTH PLAIN B64"):
        yield f"after EHLO {title}", *SUBMISSION.hello, *steps
    yield "AUTH without EHLO", filled("AUTH PLAIN B64")
    yield "EHLO and AUTH in a pipeline", pipelined(*SUBMISSION.hello, filled("AUTH PLAIN B64"))
    yield "EHLO again after AUTH", *SUBMISSION.hello, filled("AUTH PLAIN B64"), *SUBMISSION.hello


def sieve():
    yield from table(SIEVE_LOGINS, SIEVE_BEFORE, 'AUTHENTICATE "PLAIN" "B64"')
    yield "AUTHENTICATE amid a pipeline", pipelined(*map(filled, ["NOOP", 'AUTHENTICATE "PLAIN" "B64"', "LISTSCRIPTS"]))


def dialogues():
    for protocol, rows in ((IMAP, imap()), (POP3, pop3()), (SUBMISSION, submission()), (SIEVE, sieve())):
        yield from (Dialogue(protocol, title, tuple(steps)) for title, *steps in rows)
