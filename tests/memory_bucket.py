"""An `ObjectStore` in memory, and a clock that never waits."""

from broker_trio.ops.backup.bucket.layout import BucketBackups
from broker_trio.ops.backup.bucket.objects import EncryptedObjects, RequestRetries
from broker_trio.ops.backup.bucket.seams import ListedObject
from broker_trio.sim.clock import ManualClock

KEY = "5e" * 32


class JumpingClock:
    def __init__(self):
        clock = ManualClock()
        self.wall_ms = clock.wall_ms
        self.monotonic = clock.monotonic
        self.sleep = clock.advance


class MemoryObjects:
    """`on_request` gets the verb, the name and the size of each request, and may wait or raise."""

    def __init__(self, clock=None, stored=None):
        self.clock = clock or JumpingClock()
        self.stored = {} if stored is None else stored
        self.on_request = lambda _verb, _name, _size: None
        self.warnings = []

    def __str__(self):
        return "memory"

    def open_bucket(self, patience_s=0.0):
        retries = RequestRetries(self.clock, patience_s, self.warnings.append)
        return BucketBackups(EncryptedObjects(self, KEY, retries))

    def put(self, name, data):
        self.on_request("put", name, len(data))
        self.stored[name] = (data, self.clock.wall_ms())
        self.on_request("confirm", name, 0)

    def get(self, name):
        data, _ = self.stored.get(name, (None, 0))
        self.on_request("get", name, len(data or b""))
        return data

    def find(self, name):
        self.on_request("find", name, 0)
        return self._describe(name) if name in self.stored else None

    def _describe(self, name):
        data, modified_ms = self.stored[name]
        return ListedObject(name, len(data), modified_ms)

    def _list_names(self, directory):
        self.on_request("list", directory, 0)
        prefix = f"{directory}/".lstrip("/")
        return sorted(name for name in self.stored if name.startswith(prefix))

    def list_objects(self, directory, after):
        names = self._list_names(directory)
        yield from [self._describe(name) for name in names if name > (after or "")]

    def find_version(self, name):
        return None

    def try_deleting_version(self, name, version):
        raise AssertionError("this bucket keeps no versions")

    def list_directories(self, directory):
        below = [name.removeprefix(f"{directory}/") for name in self._list_names(directory)]
        return sorted({name.partition("/")[0] for name in below if "/" in name})

    def delete(self, names):
        for name in names:
            if name in self.stored:
                self.on_request("delete", name, 0)
                self.stored.pop(name, None)
