"""The data of format 1: keys, files and tombstones."""
import dataset
from kvtest import eq


class MissedDeletes(dataset.DataSet):
    is_of_old_format = True

    def make_fixture(self, c):
        c.start()
        dataset.populate(c)
        eq(c.stop(), [0, 0, 0])
        # The restart moves RocksDB's records into tables; the tombstones go to its write-ahead log.
        # Node 3 misses the deletes, so only those tombstones keep its values from coming back.
        c.start(1, 2)
        dataset.delete_keys(c)
        expected = dataset.describe(c)
        eq(c.stop(), [0, 0])
        return expected, None

    def check_fixture(self, c, expected):
        for i in c.nodes():  # each has every value without help from its peers
            c.start(i)
            dataset.check_replica(c, i, expected)
            eq({c.replica(i, key)[0] for key in dataset.DELETED}, {200 if i == 3 else 404}, "deleted keys")
            eq(c.stop(i), [0])
        c.start()
        for i in c.nodes():
            dataset.check_keys(c, expected, i)
        copies = c.wait_repaired(dataset.DELETED)
        eq({status for status, _, _ in copies.values()}, {404}, "deleted keys")
        check_conditional_appends(c, expected)


def check_conditional_appends(c, expected):
    """An old ETag admits one append, which survives a restart."""
    for key in dataset.VALUES:
        condition = {"If-Match": expected["keys"][key]["etag"]}
        eq([c.http("POST", f"/kv/{key}?append", b"+", condition).status for _ in range(2)], [200, 412], key)
    eq(c.stop(), [0, 0, 0])
    c.start()
    for key, (value, _) in dataset.VALUES.items():
        eq(c.http("GET", f"/kv/{key}").body, value + b"+", key)
