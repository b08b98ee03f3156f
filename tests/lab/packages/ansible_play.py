"""Prints the Ansible play of the manual."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
from page_blocks import block

print(block("docs/operate/ansible.md", "yaml", "hosts: proxies"), end="")
