"""What happens to the users of a tier under load. An event that does not go as planned raises Void."""

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import manual
from backend import Backend
from clients import User, stop_load
from mail_session import Session
from parts.mail_clients import CLIENT_ERRORS
from parts.waiting import Void
from patience import wait_until
from proxies import Ring

# Seconds of load between two events. Users return well within the NFS attribute cache's time.
DWELL = 2.0
# Seconds for which a backend without a fence command stays down. Moves by timeouts are long over by then.
OUTAGE = 20.0


class Tier:
    """Proxies, two backends, and users who are all on one of them."""

    def __init__(self, ring: Ring, backends: Sequence[Backend], users: Sequence[User]) -> None:
        self._ring = ring
        self._users = users
        self._current, self._other = backends

    def invite_guests(self) -> None:
        """Gives each user a guest at each backend, so that one guest is always on another backend than the owner."""
        for number, backend in enumerate((self._current, self._other)):
            for user in self._users:
                guest = user.name.replace("@", f"-guest{number}@")
                self._ring.command("move", guest, backend.address)
                try:
                    user.invite(guest)
                except CLIENT_ERRORS as failure:
                    raise Void(f"{user.name} cannot share its mailbox: {failure}") from failure

    def start_load(self) -> None:
        """Places all users on one backend, and returns when all their clients work there."""
        with self._arrival():
            self._move_users()
            for user in self._users:
                try:
                    user.create_mailbox()
                except CLIENT_ERRORS as failure:
                    raise Void(f"{user.name} cannot create its mailbox: {failure}") from failure
                user.start()

    def move(self) -> None:
        """`homing user move --now`, which ends sessions in the middle of their commands."""
        with self._arrival():
            self._move_users()

    def move_gracefully(self) -> None:
        """The writers are hardly ever silent, so this runs into its deadline."""
        with self._arrival():
            self._move_users("--within=4s")

    def drain(self) -> None:
        """Empties the users' backend, and gives it its weight back."""
        drained = self._current.address
        with self._arrival():
            self._ring.command("backend", "drain", drained, "--now", "--rate", "10", "--wait")
        self._ring.command("backend", "drain", drained, "--cancel")

    def upgrade(self) -> None:
        """Upgrades each proxy. The move that follows must end sessions that the new processes have taken over."""
        taken_over = 0
        for proxy in self._ring.proxies:
            taken_over += proxy.upgrade()
            self._ring.wait_for_sync()
        if taken_over < len(self._users):
            raise Void(f"the upgrades took over {taken_over} sessions, but each user has one in IDLE")
        self.move()

    def cut(self) -> None:
        """A failover from a backend that has lost the proxies, and keeps its storage and its processes."""
        self._fail_over_fenced(self._current.cut)

    def freeze(self) -> None:
        """A failover from a backend that freezes while each user is in an APPEND and in IDLE."""
        with self._sessions_in_commands():
            self._fail_over_fenced(lambda: self._freeze_and_resume_load(self._current))

    @contextmanager
    def _sessions_in_commands(self) -> Iterator[None]:
        """Stops the load, so that no commit is running. Dovecot has no crash to repair, and its whole log counts."""
        stop_load(self._users)
        with ExitStack() as sessions:
            try:
                for user in self._users:
                    sessions.enter_context(Session(manual.PROXIES[0], user.name)).begin_idle()
                    sessions.enter_context(Session(manual.PROXIES[1], user.name)).begin_append()
            except CLIENT_ERRORS as failure:
                raise Void(f"a session did not get into its command: {failure}") from failure
            yield

    def _freeze_and_resume_load(self, backend: Backend) -> None:
        backend.freeze()
        for user in self._users:
            user.start()

    def freeze_at_any_moment(self) -> None:
        """Like `freeze`, but under full load. If it interrupts a commit, Dovecot repairs the index and logs that."""
        self._fail_over_fenced(self._current.freeze)

    def cut_for_a_while(self) -> None:
        """A cut without a fence command. The backend runs on, and returns with its processes."""
        self._interrupt(Backend.cut, Backend.reconnect)

    def freeze_for_a_while(self) -> None:
        """Like `freeze`, but without a fence command. The processes go on where they have stopped."""
        with self._sessions_in_commands():
            self._interrupt(self._freeze_and_resume_load, Backend.thaw)

    def _interrupt(self, fault: Callable[[Backend], None], repair: Callable[[Backend], None]) -> None:
        """Takes the first user's backend down. Afterwards all users must work without an operator, at either one."""
        address = self._ring.backend_of(self._users[0].name)
        failed = self._current if self._current.address == address else self._other
        fault(failed)
        self._wait_for_failure(failed)
        time.sleep(OUTAGE)
        repair(failed)
        self._wait_for_return(failed)
        self._wait_for_work()

    def _fail_over_fenced(self, fault: Callable[[], None]) -> None:
        failed = self._current
        with self._arrival():
            fault()
            self._wait_for_failure(failed)
            if failed.is_on():
                raise Void(f"health has taken {failed.address} down, and the fence command has not powered it off")
            failed.reconnect()
            failed.power_on()
        failed.wait_for_dovecot()
        self._wait_for_return(failed)

    def _wait_for_failure(self, backend: Backend) -> None:
        wait_until(f"health takes {backend.address} down", lambda: not self._ring.is_up(backend.address))

    def _wait_for_return(self, backend: Backend) -> None:
        wait_until(f"health brings {backend.address} back", lambda: self._ring.is_up(backend.address))

    def _move_users(self, pace: str = "--now") -> None:
        def move(user: User) -> None:
            self._ring.move(pace, user.name, self._other.address)

        with ThreadPoolExecutor() as threads:
            list(threads.map(move, self._users))

    @contextmanager
    def _arrival(self) -> Iterator[None]:
        """Surrounds an event. Afterwards waits until the other backend serves every client of every user."""
        target = self._other
        log_start = target.log_size()
        yield
        for user in self._users:
            self._wait_for_logins(user, target, log_start)
        self._wait_for_work()
        self._other = self._current
        self._current = target

    def _wait_for_logins(self, user: User, backend: Backend, log_start: int) -> None:
        def has_arrived() -> bool:
            log = backend.log(log_start)
            return f"Login: user=<{user.name}>" in log and f"lmtp({user.name})" in log

        wait_until(f"{backend.address} logs IMAP and LMTP of {user.name}", has_arrived)

    def _wait_for_work(self) -> None:
        before = [(user, user.appends, user.deliveries, dict(user.guests)) for user in self._users]

        def all_work() -> bool:
            return all(
                user.appends > appends
                and user.deliveries > deliveries
                and user.is_idling
                and all(user.guests[guest] > mails for guest, mails in guests.items())
                for user, appends, deliveries, guests in before
            )

        time.sleep(DWELL)
        wait_until("every user and guest saves mail, LMTP delivers, and a client is in IDLE", all_work)
