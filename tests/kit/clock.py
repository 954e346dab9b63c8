"""Sets the clock of a script to shortly before the end of a month of the plans. The month in UTC goes on for hours."""

import time
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import NamedTuple

from kit.processes import run

TIME_ZONE = "Asia/Kolkata"
OFFSET = timezone(timedelta(hours=5, minutes=30))


class Month(NamedTuple):
    """The bounds are Unix times."""

    start: int
    end: int


def month(ahead: int) -> Month:
    """Returns a month of the plans, counted from the one with the name of the present month in UTC."""
    now = datetime.now(UTC)
    number = now.year * 12 + now.month - 1 + ahead
    start, end = (datetime(first // 12, first % 12 + 1, 1, tzinfo=OFFSET) for first in [number, number + 1])
    return Month(int(start.timestamp()), int(end.timestamp()))


def build_library(folder: Path, month_left_s: int) -> Path:
    """Returns the library for LD_PRELOAD. A release build has no clock that a test can move, and nor has PostgreSQL."""
    offset_s = month(1).end - month_left_s - int(time.time())
    library = folder / "clock.so"
    run("cc", "-shared", "-fPIC", f"-DOFFSET_S={offset_s}", "-o", library, Path(__file__).with_suffix(".c"))
    folder.chmod(0o755)
    return library
