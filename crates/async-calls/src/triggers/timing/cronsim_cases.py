"""Prints random cron lines with their next ticks by cronsim, an independent implementation of Debian's cron.

Each case starts shortly before a change of its zone's clock. Needs `pip install cronsim tzdata`.
"""

import itertools
import random
import zoneinfo
from datetime import UTC, datetime, timedelta

from cronsim import CronSim, CronSimError

LINES_PER_CHANGE = 15
TICKS = 12


def field(rng: random.Random, low: int, high: int, likely: list[int]) -> str:
    first, second = sorted(rng.choice([rng.randint(low, high), rng.choice(likely)]) for _ in range(2))
    step = rng.randint(1, max(2, high // 2))
    forms = ["*", f"*/{step}", f"{first}", f"{first},{second}", f"{first}-{second}", f"{first}/{step}"]
    # cronsim reads `5-5/2` as `5/2`.
    return rng.choice([*forms, f"{first}-{second}/{step}"] if first < second else forms)


def line(rng: random.Random, change: datetime) -> str:
    hours = [(change.hour + offset) % 24 for offset in (-2, -1, 0, 1)]
    day = field(rng, 1, 31, [change.day]) if rng.random() < 0.3 else "*"
    month = field(rng, 1, 12, [change.month]) if rng.random() < 0.2 else "*"
    weekday = field(rng, 0, 7, [0, 6, 7]) if rng.random() < 0.3 else "*"
    # Debian requires both if one starts with a star, and Onrush one of them: see docs/guides/schedules.md.
    if "*" not in (day, weekday) and "*" in (day[0], weekday[0]):
        day = "*"
    return f"{field(rng, 0, 59, [0, 15, 30])} {field(rng, 0, 23, hours)} {day} {month} {weekday}"


def changes(zone: zoneinfo.ZoneInfo) -> list[datetime]:
    """The hours in 2026 and 2027 in which the offset changes, and one ordinary hour."""
    hours = [datetime(2026, 1, 1, tzinfo=UTC) + timedelta(hours=hour) for hour in range(2 * 365 * 24)]
    local = [hour.astimezone(zone) for hour in hours]
    return [local[360], *(b for a, b in itertools.pairwise(local) if a.utcoffset() != b.utcoffset())]


def next_ticks(text: str, start: datetime, change: datetime) -> list[int]:
    follows_clock = any(part.startswith("*") for part in text.split()[:2])
    shift = (change.utcoffset() or timedelta()) - (start.utcoffset() or timedelta())
    is_usual = shift % timedelta(hours=1) == timedelta() and change.minute == 0 and change.hour > 1
    if is_usual or not follows_clock:
        return [int(tick.timestamp()) for tick in itertools.islice(CronSim(text, start), TICKS)]

    # cronsim steps by hours and days, so it misses or invents ticks if a change is at midnight or not on the hour.
    # There it gets times without a zone, and each counts as often as the clock shows it.
    ticks = set()
    for civil in itertools.islice(CronSim(text, start.replace(tzinfo=None)), TICKS + 120):
        for fold in (0, 1):
            second = int(civil.replace(tzinfo=start.tzinfo, fold=fold).timestamp())
            if datetime.fromtimestamp(second, start.tzinfo).replace(tzinfo=None) == civil:
                ticks.add(second)
    return sorted(ticks)[:TICKS]


def main() -> None:
    zoneinfo.reset_tzpath([])
    rng = random.Random(1)
    for name in sorted(zoneinfo.available_timezones()):
        zone = zoneinfo.ZoneInfo(name)
        for change in changes(zone):
            for _ in range(LINES_PER_CHANGE):
                text = line(rng, change)
                start = (change.astimezone(UTC) - timedelta(minutes=rng.randint(130, 400))).astimezone(zone)
                try:
                    ticks = next_ticks(text, start, change)
                except CronSimError:
                    continue
                if len(ticks) == TICKS:
                    print(text, name, " ".join(map(str, [int(start.timestamp()), *ticks])), sep="|")


if __name__ == "__main__":
    main()
