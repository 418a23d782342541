"""The exceptions, and the codes of the HTTP API that they stand for."""

import json

from ._transaction import FailedStep, TaskName


class Error(Exception):
    """A failed request. `code` and `status` are the HTTP API's; the status is 0 without a response."""

    def __init__(self, message: str, code: str = "", status: int = 0) -> None:
        super().__init__(message)
        self.code = code
        self.status = status
        self.may_have_happened = isinstance(self, OutcomeUnknown)


class Invalid(Error):
    """The request is malformed or too large."""


class AccessDenied(Error):
    """The credentials are missing or wrong, or the user lacks a permission."""


class NotFound(Error):
    """The table, task, schedule, topic or channel does not exist."""


class Conflict(Error):
    """The current state forbids it: a lock is held, or a counter would leave its bounds."""


class ConditionFailed(Conflict):
    """A transaction changed nothing because of a condition or a bound. `raw` has its reads."""

    raw: list[bytes | None]
    failed: FailedStep | None = None  # It may be unknown until the upgrade to 0.4.0 is finished.


class DuplicateTask(ConditionFailed):
    """A transaction changed nothing, because the ID of a task with `require_new` was taken."""

    task: TaskName


class AlreadyCommitted(Conflict):
    """A function with this request ID has committed within the last hour."""


class LeaseLost(Error):
    """The lock or task may have another holder by now."""


class ChannelClosed(Error):
    """The channel is closed. Receivers get this after the last message."""


class Unavailable(Error):
    """No node served the request in time. It had no effect."""


class OutcomeUnknown(Error):
    """The request may have taken effect, or may still do so."""


class PermanentFailure(Exception):
    """A handler raises it if another attempt would fail too. Its task is then dead at once."""


class StepFailed(Exception):
    """The last attempt of a workflow's step has failed. `error` is the text of its exception."""

    def __init__(self, step: str, error: str) -> None:
        super().__init__(step, error)
        self.step, self.error = step, error

    def __str__(self) -> str:
        return f"step {self.step} failed: {self.error}"


class RunFailed(Exception):
    """The run whose result was awaited has failed."""

    def __init__(self, id: str, error: str) -> None:
        super().__init__(id, error)
        self.id, self.error = id, error

    def __str__(self) -> str:
        return f"run {self.id} failed: {self.error}"


class RunCanceled(Exception):
    """A run was canceled. Its function may catch this, run further steps, and raise it again."""


_BY_CODE: dict[str, type[Error]] = {
    "already_committed": AlreadyCommitted,
    "closed": ChannelClosed,
    "lease_lost": LeaseLost,
}
_BY_STATUS: dict[int, type[Error]] = {
    400: Invalid,
    401: AccessDenied,
    403: AccessDenied,
    404: NotFound,
    409: Conflict,
    413: Invalid,
    503: Unavailable,
}


def from_response(status: int, body: bytes) -> Error:
    try:
        fields = json.loads(body)
        message, code, happened = fields["error"], fields["code"], fields["happened"]
    except ValueError, KeyError, TypeError:
        # A proxy may answer 503 after it has forwarded the request.
        text = body[:200].decode(errors="replace")
        message = f"HTTP status {status} from a proxy, or from a node older than this package: {text}"
        return (OutcomeUnknown if status >= 500 else Error)(message, "", status)
    # What a wait has `partly` done ends with its lease, which the caller revokes when it gives up.
    is_unknown = happened not in ("no", "partly")
    kind = OutcomeUnknown if is_unknown else _BY_CODE.get(code) or _BY_STATUS.get(status, Error)
    return kind(message, code, status)


def is_transient(error: Error) -> bool:
    """Whether background work should try again later. That includes a full disk."""
    return isinstance(error, Unavailable | OutcomeUnknown) or error.status >= 500
