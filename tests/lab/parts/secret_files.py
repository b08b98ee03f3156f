"""Files of secrets, which Homing refuses if every user can read them."""

import shutil
from pathlib import Path


def secret_file(path: Path, secret: str) -> Path:
    """Writes a file that only `nobody` can read, as whom the labs' proxies run."""
    path.write_text(secret + "\n")
    path.chmod(0o600)
    shutil.chown(path, "nobody")
    return path
