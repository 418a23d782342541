"""One step in the life of a Gitea installation: CLIENTS PORT USER PASSWORD fill|upgrade|use.

Its files are in the current directory. `fill` runs the old version, and the others the new one.
"""

import base64
import contextlib
import getpass
import http.client
import json
import os
import pathlib
import socket
import subprocess
import sys
import time

CLIENTS, PORT, USER, PASSWORD, STEP = sys.argv[1:]
HOME = os.getcwd()
PREFIX = f"{CLIENTS}/gitea-old" if STEP == "fill" else f"{CLIENTS}/gitea"
GITEA = [f"{PREFIX}/bin/gitea", "--work-path", HOME, "--config", f"{HOME}/app.ini"]
SETTINGS = f"""
RUN_USER = {getpass.getuser()}
RUN_MODE = prod
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[database]
DB_TYPE = mysql
HOST = 127.0.0.1:{PORT}
NAME = app
USER = {USER}
PASSWD = {PASSWORD}
CHARSET = utf8mb4
LOG_SQL = false
[server]
PROTOCOL = http+unix
HTTP_ADDR = {HOME}/socket
STATIC_ROOT_PATH = {PREFIX}/source
ROOT_URL = http://127.0.0.1/
OFFLINE_MODE = true
DISABLE_SSH = true
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2$1$16
[cron.update_checker]
ENABLED = false
[indexer]
ISSUE_INDEXER_TYPE = db
[log]
; The old logger crashes if it is built with Go 1.24 or newer.
LEVEL = {"Fatal" if STEP == "fill" else "Warn"}
[i18n]
LANGS = en-US
NAMES = English
"""


def gitea(command):
    subprocess.run(GITEA + command.split(), check=True, stdout=sys.stderr)


def call(method, path, **body):
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect("socket")
        login = "Basic " + base64.b64encode(b"ann:password").decode()
        headers = {"Authorization": login, "Content-Type": "application/json"}
        connection.request(method, f"/api/v1/{path}", json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read()
    assert response.status < 300, (method, path, response.status, text)
    return json.loads(text or "null")


@contextlib.contextmanager
def server():
    process = subprocess.Popen([*GITEA, "web", "--quiet"], stdout=sys.stderr)
    try:
        while not os.path.exists("socket"):
            assert process.poll() is None, "Gitea did not start"
            time.sleep(0.1)
        yield
    finally:
        process.terminate()
        process.wait()
        pathlib.Path("socket").unlink(missing_ok=True)


def add_issue(repository, title):
    label = call("POST", f"{repository}/labels", name=title, color="#00aabb")["id"]
    issue = call("POST", f"{repository}/issues", title=title, labels=[label], assignees=["ann"])
    path = f"{repository}/issues/{issue['number']}"
    call("POST", f"{path}/comments", body=f"{title} is like #1, @bob")
    call("POST", f"{path}/reactions", content="heart")
    call("PATCH", path, body="édité", state="closed" if issue["number"] % 2 else "open")


def fill():
    gitea("migrate")
    for name in ["ann", "bob"]:
        account = f"--username {name} --password password --email {name}@example.com"
        gitea(f"admin user create --admin {account}")
    with server():
        call("POST", "orgs", username="team")
        for name in "abc":
            call("POST", "orgs/team/repos", name=name)
            call("POST", f"repos/team/{name}/milestones", title="first")
            call("PUT", f"repos/team/{name}/collaborators/bob")
            call("PUT", f"user/starred/team/{name}")
            for number in range(3):
                add_issue(f"repos/team/{name}", f"{name}{number}")
            call("POST", f"repos/team/{name}/issues/2/pin")


def upgrade():
    gitea("migrate")
    gitea("doctor recreate-table")
    gitea("doctor convert")


def use():
    with server():
        for name in "abc":
            add_issue(f"repos/team/{name}", "new")
            issues = call("GET", f"repos/team/{name}/issues?state=all")
            print(sorted((it["id"], it["title"], it["state"], it["comments"]) for it in issues))
            print(sorted(it["body"] for it in call("GET", f"repos/team/{name}/issues/comments")))


# Gitea writes Git's configuration into the home directory.
os.environ.update(HOME=HOME, USER=getpass.getuser())
pathlib.Path("app.ini").write_text(SETTINGS)
{"fill": fill, "upgrade": upgrade, "use": use}[STEP]()
