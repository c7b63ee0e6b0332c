"""Finds the tests that reach a mutant, runs them, and caches the verdict."""

import hashlib
import json
import re
from collections import defaultdict
from dataclasses import astuple, dataclass
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Any

from tests.mutation.areas import distance, sort_files
from tests.mutation.mutants import Mutant
from tests.mutation.worker import Run, Worker, WorkerFailed, open_worker

CACHE = Path(".cache/mutation")
BASELINE_LIMIT_S = 300.0
LIMIT_S, LIMIT_FACTOR = 2.0, 3
"""A test hangs after LIMIT_S plus LIMIT_FACTOR times its duration without the mutant."""
CONSTANT = re.compile(r"(\w+)(:.*)? = ")


class Outcome(StrEnum):
    KILLED = "killed"
    TIMEOUT = "timeout"
    SURVIVED = "survived"
    UNREACHED = "unreached"
    INVALID = "invalid"


@dataclass(frozen=True)
class Verdict:
    outcome: Outcome
    killer: str = ""
    tests_left_out: int = 0
    """Tests that reach a survivor, but for which there was no time."""


class BaselineFailed(Exception):
    def __init__(self, run: Run) -> None:
        super().__init__(f"{run.failed} fails without any mutant:\n{run.cause}")


def file_of(test: str) -> str:
    return test.partition("::")[0]


@cache
def _digest(path: str) -> str:
    return hashlib.sha256(Path(path).read_bytes()).hexdigest() if Path(path).exists() else ""


class _Entry:
    """A value in the cache, which is valid while the files that it came from are unchanged."""

    def __init__(self, *key: object) -> None:
        self._path = CACHE / hashlib.sha256(repr(key).encode()).hexdigest()

    def load(self) -> Any:
        if self._path.exists():
            digests, value = json.loads(self._path.read_text())
            if all(_digest(path) == digest for path, digest in digests.items()):
                return value
        return None

    def save(self, value: object, files: set[str]) -> None:
        CACHE.mkdir(parents=True, exist_ok=True)
        partial = self._path.with_suffix(".partial")
        partial.write_text(json.dumps([{path: _digest(path) for path in files}, value]))
        partial.replace(self._path)


class Judge:
    """Gives each mutant the tests that reach it, up to a total duration of `budget_s`."""

    def __init__(self, worker: Worker, modules: list[str], budget_s: float) -> None:
        self._worker, self._modules, self._budget_s = worker, modules, budget_s
        self._seconds: dict[str, float] = {}
        self._reaching: dict[tuple[str, int], set[str]] = defaultdict(set)
        self._killers: dict[tuple[str, range], set[str]] = defaultdict(set)
        self._passing: set[tuple[str, ...]] = set()

    def trace(self, file: str) -> None:
        """Learn how long each test of a file takes, and which lines it reaches."""
        tests = [test for test in self._worker.tests if file_of(test) == file]
        entry = _Entry(tests, self._modules)
        if (passed := entry.load()) is None:
            run = self._worker.run(dict.fromkeys(tests, BASELINE_LIMIT_S), is_traced=True)
            if run.failed:
                raise BaselineFailed(run)
            passed = run.passed
            entry.save(passed, {file}.union(*(lines for _, lines in passed.values())))
        for test, (seconds, reached) in passed.items():
            self._seconds[test] = seconds
            for module, lines in reached.items():
                for line in lines:
                    self._reaching[module, line].add(test)

    def judge(self, mutant: Mutant) -> Verdict:
        if not mutant.is_python:
            return Verdict(Outcome.INVALID)
        reaching = self._list_reaching(mutant)
        if not reaching:
            return Verdict(Outcome.UNREACHED)
        tests = self._choose(mutant, reaching)
        key = mutant.path, mutant.source
        kill, survival = _Entry(*key), _Entry(*key, sorted(tests))
        if (saved := kill.load()) and saved[1] in reaching:
            return Verdict(Outcome(saved[0]), saved[1])
        if not survival.load():
            try:
                run = self._run(mutant, tests)
            except WorkerFailed:
                return Verdict(Outcome.INVALID)
            if run.failed:
                self._check_without_mutant((*run.passed, run.failed))
                self._killers[mutant.path, mutant.body].add(run.failed)
                verdict = Verdict(Outcome.TIMEOUT if run.is_timeout else Outcome.KILLED, run.failed)
                kill.save(astuple(verdict), {file_of(run.failed)})
                return verdict
            survival.save(True, set(map(file_of, tests)))
        return Verdict(Outcome.SURVIVED, tests_left_out=len(reaching) - len(tests))

    def _acts_at_import(self, mutant: Mutant) -> bool:
        imported = self._worker.imported.get(mutant.path, ())
        return not mutant.body or any(line in mutant.body for line in imported)

    def _list_reaching(self, mutant: Mutant) -> set[str]:
        def reach(lines) -> set[str]:
            return set().union(*(self._reaching[mutant.path, line] for line in lines))

        if mutant.body and mutant.line not in self._worker.imported.get(mutant.path, ()):
            return reach(mutant.statement)
        # It runs before the tests, so any test that uses its result may notice it.
        texts = dict(enumerate(mutant.original.splitlines(), 1))
        constant = CONSTANT.match(texts[mutant.statement.start])
        uses = [line for line, text in texts.items() if constant and constant[1] in text]
        return reach(uses) or reach(texts) or set(self._seconds)

    def _choose(self, mutant: Mutant, reaching: set[str]) -> list[str]:
        """Near and cheap tests, led by those that killed another mutant of the same function."""

        def rank(test: str) -> tuple[float, str]:
            return self._seconds[test] * 8 ** distance(mutant.path, file_of(test)), test

        chosen, total_s = [], 0.0
        for test in sorted(reaching, key=rank):
            if total_s < self._budget_s:
                chosen.append(test)
                total_s += self._seconds[test]
        return sorted(chosen, key=lambda test: test not in self._killers[mutant.path, mutant.body])

    def _limit(self, tests) -> dict[str, float]:
        return {test: LIMIT_S + LIMIT_FACTOR * self._seconds[test] for test in tests}

    def _run(self, mutant: Mutant, tests: list[str]) -> Run:
        if not self._acts_at_import(mutant):
            run = self._worker.run(self._limit(tests), mutant)
            if not run.needs_import:
                return run
        with open_worker(sort_files(map(file_of, tests)), [mutant.path], mutant) as worker:
            # A test is missing here if its id contains the mutated value.
            return worker.run(self._limit(test for test in tests if test in worker.tests))

    def _check_without_mutant(self, tests: tuple[str, ...]) -> None:
        """A failure is a kill only if the same tests pass in the same order without the mutant."""
        if tests not in self._passing:
            if (run := self._worker.run(self._limit(tests))).failed:
                raise BaselineFailed(run)
            self._passing.add(tests)
