"""The connection settings of the `synod` command: its variables, and the file in SYNOD_CLIENT_CONFIG."""

import os
import ssl
import tomllib
from pathlib import Path

FILES = ("cacert", "cert", "key")
CONFIG_KEYS = ("endpoints", "user", *FILES)


def read_settings() -> dict[str, str]:
    """The values by the names of their flags. A variable overrides the file."""
    path = os.environ.get("SYNOD_CLIENT_CONFIG")
    try:
        settings = _read_config(Path(path)) if path else {}
    except (OSError, ValueError) as error:
        raise ValueError(f"cannot use {path} (SYNOD_CLIENT_CONFIG): {error}") from error
    if "user" in settings and os.environ.get("SYNOD_PASSWORD"):
        settings["user"] = settings["user"].partition(":")[0]
    for name in (*CONFIG_KEYS, "password"):
        settings[name] = os.environ.get(f"SYNOD_{name.upper()}", settings.get(name, ""))
    return {name: value for name, value in settings.items() if value}


def load_tls(cacert: str | None, cert: str | None = None, key: str | None = None) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=cacert)
        if cert:
            context.load_cert_chain(cert, key)
    except OSError as error:
        # The errors of `ssl` name no file.
        error.add_note(f"while loading {', '.join(filter(None, (cacert, cert, key)))}")
        raise
    return context


def _read_config(path: Path) -> dict[str, str]:
    settings = {}
    for name, value in tomllib.loads(path.read_text("utf-8")).items():
        if name not in CONFIG_KEYS or not isinstance(value, str):
            raise ValueError(f"`{name}` is not one of the strings {', '.join(CONFIG_KEYS)}")
        settings[name] = str(path.parent / value) if name in FILES else value
    return settings
