"""RANDOM_CUT_FOREST on NAB's taxi series. `docs/benchmarks.md` reports these results."""

import statistics
from datetime import datetime, timedelta

from test_analytics_support import ROOT, Broker, produce, query

WINDOWS = {
    "marathon": ("2014-10-30 15:30", "2014-11-03 22:30"),
    "thanksgiving": ("2014-11-25 12:00", "2014-11-29 19:00"),
    "christmas": ("2014-12-23 11:30", "2014-12-27 18:30"),
    "new year": ("2014-12-29 21:30", "2015-01-03 04:30"),
    "snow storm": ("2015-01-24 20:30", "2015-01-29 03:30"),
}


def series():
    values = (ROOT / "tests/tests/analytics/nab/nyc_taxi.txt").read_text().split()
    times = (datetime(2014, 7, 1) + timedelta(minutes=30 * step) for step in range(len(values)))
    return [{"ts": f"{at:%Y-%m-%d %H:%M}", "passengers": int(value)} for at, value in zip(times, values, strict=True)]


def taxi():
    with Broker():
        produce("taxi", series())
        rows = query("SELECT * FROM RANDOM_CUT_FOREST(data => TABLE taxi, shingle_size => 48)")
    scores = {row["ts"]: row["ANOMALY_SCORE"] for row in rows if row["ANOMALY_SCORE"]}
    assert (len(rows), len(scores)) == (10_320, 10_320 - 256)
    threshold = statistics.mean(scores.values()) + 3 * statistics.pstdev(scores.values())
    peaks = {
        name: max(score for at, score in scores.items() if first <= at <= last)
        for name, (first, last) in WINDOWS.items()
    }
    outside = [
        at for at, score in scores.items() if score > threshold and not any(a <= at <= b for a, b in WINDOWS.values())
    ]
    print(threshold, peaks, outside)
    assert [name for name, peak in peaks.items() if peak > threshold] == ["marathon", "christmas", "snow storm"]
    assert {at[:10] for at in outside} == {"2014-09-07", "2014-09-14"}
