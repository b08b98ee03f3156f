"""Roundcube, as a browser without JavaScript sees it."""

import html
import http.client
import http.cookiejar
import json
import re
import urllib.parse
import urllib.request

TIMEOUT = 90
SESSIONS = {}


class FromAddress(urllib.request.HTTPHandler):
    """Connects from a given address, or from any if that is empty."""

    def __init__(self, source):
        super().__init__()
        self.source = source

    def http_open(self, req):
        return self.do_open(http.client.HTTPConnection, req, source_address=(self.source, 0))


class Browser:
    """One window: it keeps the cookies."""

    def __init__(self, address, source):
        self.address = address
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        # Whatever the environment says of proxies.
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies, FromAddress(source))

    def get(self, form=None, headers=None, **query):
        """Fetches a page; with a form it is sent."""
        data = urllib.parse.urlencode(form).encode() if form else None
        url = f"{self.address}/?{urllib.parse.urlencode(query)}"
        with self.opener.open(urllib.request.Request(url, data, headers or {}), timeout=TIMEOUT) as page:
            return page.read().decode()


def log_in(order):
    """Returns the browser, and the token for its requests."""
    browser = Browser(order["address"], order.get("source", ""))
    token = re.search(r'name="_token" value="([^"]+)"', browser.get(_task="login")).group(1)
    form = {"_task": "login", "_action": "login", "_token": token, "_user": order["user"], "_pass": order["password"]}
    page = browser.get(form, _task="login")
    found = re.search(r'"request_token":"([^"]+)"', page)
    if '"task":"mail"' not in page or not found:
        words = re.findall(r"display_message\((.*?)\);", page)
        raise RuntimeError(f"no inbox after the login: {words}")
    return browser, found.group(1)


def list_inbox(browser, token):
    """Returns the subjects."""
    headers = {"X-Requested-With": "XMLHttpRequest", "X-Roundcube-Request": token}
    listed = json.loads(browser.get(headers=headers, _task="mail", _action="list", _mbox="INBOX", _remote=1))
    subjects = re.findall(r'"subject":"((?:[^"\\]|\\.)*)"', listed["exec"])
    return [html.unescape(re.sub("<[^>]*>", "", json.loads(f'"{text}"'))) for text in subjects]


def visit(order):
    """Logs in, reads what is in the inbox, and logs out."""
    browser, token = log_in(order)
    subjects = list_inbox(browser, token)
    left = browser.get(_task="logout", _token=token)
    if 'name="_pass"' not in left:
        raise RuntimeError("no form for a login after the logout")
    return {"subjects": subjects}


def open_session(order):
    SESSIONS[order["session"]] = log_in(order)


def send(order):
    """Looks at the inbox, and writes a mail. Roundcube sends it, and files a copy in Sent."""
    browser, token = SESSIONS[order["session"]]
    if not list_inbox(browser, token):
        raise RuntimeError("the inbox is not listed")
    draft = re.search(r'"compose_id":"([^"]+)"', browser.get(_task="mail", _action="compose")).group(1)
    form = {
        "_token": token,
        "_id": draft,
        "_from": "ann@example.org",
        "_to": "ben@example.org",
        "_subject": order["subject"],
        "_message": "Hello.",
    }
    page = browser.get(form, _task="mail", _action="send")
    # The last argument says that the copy was not saved.
    if not re.search(r"sent_successfully\(.*,false\);", page):
        raise RuntimeError(f"not sent and filed: {re.findall(r'parent.rcmail.(.*);', page)}")


ORDERS = {"webmail.visit": visit, "webmail.open": open_session, "webmail.send": send}
