"""Requests for older nodes. They are chosen for each attempt, because an upgrade may be under way."""

from .._encoding import Fields, given
from .._errors import Invalid


def for_older_node(body: Fields, refusal: Invalid) -> Fields | None:
    """The body to send instead, if the node has refused a field that this package adds by itself."""
    older = dict(body)
    if "unknown field `retry_id`" in str(refusal) and "retry_id" in body:
        older["request_id"] = older.pop("retry_id")
    elif "unknown field `due_ms`" in str(refusal):
        for name in body.keys() & {"known", "tasks"}:
            older[name] = [given(**attempt | {"due_ms": None, "retry": None}) for attempt in body[name]]
    elif "unknown field `retry`" in str(refusal):
        older["tasks"] = [given(**outcome | {"retry": None}) for outcome in body["tasks"]]
    else:
        return None
    return older
