"""p99 of logins that come at rates of their own, up to what Dovecot's director cannot do any more."""

import argparse
import statistics

import figures
import side_by_side as single

RATES = [100_000, 200_000, 225_000]  # 150,000 is a case of side_by_side.py


def measure(options):
    """Medians of each target, by rate; a target that falls behind has a p99 that grows with the time."""
    cases = [(rate, "login", ["--connections", "16", "--rate", str(rate)]) for rate in RATES]
    fewer = argparse.Namespace(**{**vars(options), "rounds": options.knob_rounds, "uring": False})
    results = single.measure(fewer, cases)
    rows = []
    for rate in RATES:
        late = {name: [run["latency"]["p99"] for run in results[rate, name]]
                for name in ("dovecot", "null relay", "homing")}
        texts = [single.milliseconds(statistics.median(values)) for values in late.values()]
        ratios = figures.ratios(late["homing"], late["dovecot"])
        rows.append([f"{rate:,}", *texts, figures.spread(ratios, "{:.3f}")])
    return figures.table(["logins/s", "Dovecot", "null relay", "Homing", "Homing / Dovecot"], rows)
