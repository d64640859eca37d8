"""Small signed PUTs and GETs over S3. kvfs does the same at /kv in between, for the ratio."""
from statistics import median

from systems import S3_PORT
from trial import Trial

TURNS = 3


def s3(t: Trial) -> None:
    assert t.box.start_s3
    t.box.start_s3()
    keys, has_kv = t.sizes.files, t.box.endpoint is not None

    def rate(protocol: str, port: int, method: str, connections: int) -> float:
        return t.load("kvbench", protocol, port, method, keys, connections, 10_000_000,
                      seconds=t.sizes.seconds / TURNS).rate

    t.load("kvbench", "s3", S3_PORT, "PUT", keys, 8, keys, seconds=60)
    if has_kv:
        t.fill(keys)
    for method in ("PUT", "GET"):
        for connections in (1, 8, 64):
            row, rates, ratios = f"S3 {method}, {connections} at once", [], []
            for _ in range(TURNS):
                rates.append(rate("s3", S3_PORT, method, connections))
                if t.box.endpoint:
                    ratios.append(rates[-1] / rate(*t.box.endpoint, method, connections))
            t.record(row, "ops/s", median(rates))
            if has_kv:
                t.record(f"{row}: rate", "x /kv", median(ratios))
