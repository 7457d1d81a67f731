"""A location of backups in memory."""

import errno
from collections import Counter


class Memory:
    """A store that counts its use. `fault` may raise an error for a verb and a name."""

    def __init__(self):
        self.files = {}
        self.calls = Counter()
        self.bytes = Counter()
        self.fault = lambda verb, name: None

    def _count(self, verb, name, data=b""):
        self.fault(verb, name)
        self.calls[verb, name.partition("/")[0]] += 1
        self.bytes[verb, name.partition("/")[0]] += len(data)
        return data

    def read(self, name):
        return self.read_part(name, 0, 2**40)

    def read_part(self, name, position, size):
        if name not in self.files:
            raise FileNotFoundError(errno.ENOENT, "no such file", name)
        return self._count("read", name, self.files[name][position : position + size])

    def size(self, name):
        self.read_part(name, 0, 0)
        return len(self.files[name])

    def write(self, name, data):
        self.files[name] = self._count("write", name, data)

    def write_in_order(self, name, data):
        self.write(name, data)

    def delete(self, name):
        self._count("delete", name)
        self.files.pop(name, None)

    def sizes(self, folder):
        self._count("list", folder)
        return {name: len(data) for name, data in self.files.copy().items() if name.startswith(folder)}

    def checked(self, check):
        return self
