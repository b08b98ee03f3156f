"""Reads an interval log and a percentile distribution with HdrHistogram's own Python port, checks
to the last digit that both tell the same, and prints what is in them as JSON.

read_back.py LOG.hlog DISTRIBUTION.hgrm
"""
import json
import math
import sys

from hdrh.histogram import HdrHistogram
from hdrh.log import HistogramLogReader

LONGEST = 600_000_000_000  # as loadgen's histograms: ten minutes in nanoseconds
MICROS = 1000


def intervals(path):
    reader = HistogramLogReader(path, HdrHistogram(1, LONGEST, 3))
    while True:
        histogram = reader.get_next_interval_histogram()
        if histogram is None:
            return
        # A line with a tag has another kind of request.
        if histogram.get_tag() is None:
            yield histogram


def steps_of(histogram):
    """Each value, and how many are no greater."""
    count = 0
    for item in histogram.get_recorded_iterator():
        count += item.count_at_value_iterated_to
        yield histogram.get_highest_equivalent_value(item.value_iterated_to), count


def at_rank(steps, rank):
    """The step at a rank from 1."""
    for value, count in steps:
        if count >= rank:
            return value, count
    sys.exit(f"there is no rank {rank}")


def main(log, distribution):
    whole = HdrHistogram(1, LONGEST, 3)
    found = []
    for histogram in intervals(log):
        whole.add(histogram)
        found.append({
            "begin": histogram.get_start_time_stamp() / 1000,
            "end": histogram.get_end_time_stamp() / 1000,
            "count": histogram.get_total_count(),
            "max": histogram.get_max_value() / MICROS,
        })
    with open(distribution, encoding="utf-8") as file:
        rows = [line.split() for line in file if line.strip() and not line.startswith("#")]
    total = whole.get_total_count()
    steps = list(steps_of(whole))
    for value, quantile, count, *_ in rows[1:]:
        # Percentiles are written with twelve digits.
        rank = max(math.ceil(float(quantile) * total - 1e-6), 1)
        right = at_rank(steps, rank)
        if (value, int(count)) != (f"{right[0] / MICROS:.3f}", right[1]):
            sys.exit(f"at {quantile}: {value} and {count} in the distribution, {right} in the log")
    print(json.dumps({
        "intervals": found,
        "rows": len(rows) - 1,
        "count": total,
        "max": whole.get_max_value() / MICROS,
        "last": [float(word) for word in rows[-1]],
        # As the port itself finds them.
        "percentiles": [whole.get_value_at_percentile(share) / MICROS for share in (50, 90, 99, 99.9)],
    }))


main(*sys.argv[1:])
