"""findings.py - what the explorer reports, and how a step or a sequence ends early."""
import dataclasses
import enum


class Invariant(enum.Enum):
    RESULT = "each call has the result that it has on a local disk"
    REACH = "nothing changes that the step did not name"
    ACCESS = "access is what the steps have granted"
    AGREE = "all interfaces show the same bytes, with metadata that describes them"
    DATA = "no acknowledged change is lost"
    IDENTITY = "a file stays that file"
    PREFIX = "a crash leaves a prefix of the changes, with all before the last barrier"
    LAG = "a mount catches up with the changes of others"


@dataclasses.dataclass
class Finding(Exception):
    invariant: Invariant
    what: str  # a short label, such as the field that differs
    keys: tuple
    got: object
    want: object = None

    def __str__(self):
        def short(value):
            text = repr(value)
            return text if len(text) <= 160 else f"{text[:60]}...{text[-60:]} ({len(value)})"

        subject = f"{self.what} of {', '.join(self.keys)}" if self.keys else self.what
        return f"not true: {self.invariant.value}: {subject} is {short(self.got)}, not {short(self.want)}"


def require(invariant, what, keys, got, want):
    if got != want:
        raise Finding(invariant, what, (keys,) if isinstance(keys, str) else tuple(keys), got, want)


class StepOver(Exception):
    """The step has nothing to act on, or its call has failed as it should."""


class SequenceOver(Exception):
    """Nothing is wrong, but the oracle cannot know the state any more."""
