"""Runs kubectl, helm and the lines of the manual, in the working directory."""

import json
import subprocess
from typing import Any

from parts.waiting import Failure, expect
from patience import PATIENCE


def attempt(script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Runs lines of shell until one fails."""
    command = ["bash", "-e", "-o", "pipefail", "-c", script]
    try:
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False)
    except subprocess.TimeoutExpired:
        raise Failure(f"not finished after {PATIENCE:.0f} s:\n{script}") from None


def shell(script: str, stdin: str = "") -> str:
    """The output of lines of shell. Raises Failure if one fails."""
    result = attempt(script, stdin)
    expect(result.returncode == 0, f"status {result.returncode}:\n{script}\n{result.stdout}{result.stderr}")
    return result.stdout


def expect_rejection(script: str, message: str) -> None:
    """Raises Failure unless the lines fail, and with this message."""
    result = attempt(script)
    expect(result.returncode != 0, f"not rejected: {script}")
    expect(message in result.stderr, f"{script}\nfails without saying {message!r}:\n{result.stderr}")


def get(what: str) -> Any:
    """An object of the cluster, or a list of them."""
    return json.loads(shell(f"kubectl get {what} -o json"))


def apply(*objects: dict[str, Any]) -> None:
    """Creates or changes objects of the cluster."""
    shell("kubectl apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def homing(arguments: str, pod: str = "mail-homing-0") -> Any:
    """The JSON of a command at a proxy."""
    return json.loads(shell(f"kubectl exec {pod} -- homing {arguments} --json"))
