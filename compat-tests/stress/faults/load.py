"""Clients: each a session in a thread, with operations by chance. Nodes of a round begin with its name."""

import os
import random
import threading
import time

from client import BAD_VERSION, CHECK, CREATE, DELETE, SET, Gone, Session, multi_request, set_request
from harness import wire
from watches import CHILD, DATA, EXIST, PERSISTENT, RECURSIVE

KEYS, PAIRS = 12, 4
OPERATIONS_MAX, WRONG_VERSION = 4, 1 << 30
# Before 3.9, the events of a Java server have no zxid, which the model needs.
USES_WATCHES = os.environ.get("JAVA_POM") != "zookeeper-3.8"


def register(base, n):
    return f"{base}/k{n}"


def pair(base, n):
    return [f"{base}/p{n}a", f"{base}/p{n}b"]


def paths(base):
    return [register(base, n) for n in range(KEYS)] + [path for n in range(PAIRS) for path in pair(base, n)]


class Worker(threading.Thread):
    def __init__(self, number, seed, members, base, counter, pause, frames):
        super().__init__(daemon=True)
        self.number, self.random, self.base, self.pause = number, random.Random(seed * 1000 + number), base, pause
        self.history, self.stopping, self.failure, self.counter = [], False, None, counter
        self.session = Session(members, lambda all: self.random.choice(list(all)), self.history, frames, 3)
        self.seen, self.resting = {}, False

    def value(self):
        self.counter[self.number] += 1
        return b"w.%d.%d.e" % (self.number, self.counter[self.number]) + b"x" * self.random.choice((0, 0, 50, 400))

    def transient(self):
        return f"{self.base}/n{self.random.randrange(8)}"

    def multi(self, failing=None):
        """A multi that fails at this position, if any. As the model requires, no two operations change one znode, and one at most creates a znode."""
        count = self.random.randint((failing or 0) + 1, OPERATIONS_MAX)
        operations = []
        for path in self.random.sample(paths(self.base)[KEYS:], count):
            operations.append(self.random.choice([(SET, wire.set_data(path, self.value())), (CHECK, wire.text(path) + wire.integer(-1))]))
        if self.random.random() < 0.4:
            node = self.transient()
            change = self.random.choice([(CREATE, wire.create(node, self.value())), (DELETE, wire.text(node) + wire.integer(-1))])
            operations[self.random.randrange(count)] = change
        if failing is not None:
            path = register(self.base, 0)
            operations[failing] = self.random.choice([
                (CREATE, wire.create(path)), (DELETE, wire.text(f"{path}/missing") + wire.integer(-1)),
                (SET, wire.set_data(path, b"", WRONG_VERSION)), (CHECK, wire.text(path) + wire.integer(WRONG_VERSION))])
        return multi_request(operations)

    def watch(self):
        path = self.random.choice([self.transient(), self.random.choice(paths(self.base)), f"{self.base}/e{self.random.randrange(4)}"])
        choices = [(DATA, path), (EXIST, path), (CHILD, path), (CHILD, self.base)]
        if self.number % 4 == 0:
            choices.append((RECURSIVE, self.base))
        elif self.number % 4 == 1:
            choices.append((PERSISTENT, self.random.choice([self.base, self.transient()])))
        self.session.watch(*self.random.choice(choices))

    def run(self):
        while not self.stopping:
            try:
                self.step()
                if self.pause:
                    time.sleep(self.random.random() * self.pause)
            except Gone:
                time.sleep(self.random.random() * 0.2)
            except Exception as error:  # the campaign reports it
                self.failure = error
                return
        self.session.end()

    def step(self):
        chance, session = self.random.random(), self.session
        path = register(self.base, self.random.randrange(KEYS))
        if self.resting:
            # Only reads: they keep the session alive.
            session.get(path)
            time.sleep(0.1)
        elif chance < 0.002:
            session.end()
        elif chance < 0.005:
            # Leaves with writes in flight.
            session.begin([set_request(path, self.value()), self.multi()])
            session.drop()
        elif chance < 0.015:
            # Goes to another member by itself, with its session.
            session.drop()
        elif chance < 0.04:
            # A session has one ephemeral znode at most, because Java deletes several in no particular order.
            node = f"{self.base}/e{self.number}"
            if self.random.random() < 0.7:
                session.create(node, self.value(), wire.EPHEMERAL)
            else:
                session.delete(node)
        elif chance < 0.12:
            session.many([self.multi(self.random.randrange(OPERATIONS_MAX))])
        elif chance < 0.30:
            session.set(path, self.value())
        elif chance < 0.38 and path in self.seen:
            record = session.set(path, self.value(), self.seen[path])
            if record.error == BAD_VERSION:
                self.seen.pop(path)
        elif chance < 0.46:
            session.many([self.multi()])
        elif chance < 0.52:
            node = self.transient()
            if self.random.random() < 0.6:
                session.create(node, self.value())
            else:
                session.delete(node)
        elif chance < 0.56:
            session.many([set_request(register(self.base, self.random.randrange(KEYS)), self.value()) for _ in range(10)])
        elif chance < 0.62:
            session.sync(path)
            session.get(path)
        elif chance < 0.77 and USES_WATCHES:
            self.watch()
        else:
            record = session.get(path)
            self.seen[path] = record.version
