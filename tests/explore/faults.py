"""faults.py - known faults of the product. A sequence that meets one does not fail.

Each is a function of the run and a finding, and is as narrow as can be. Delete it together with its fault."""
KNOWN = []


def known(function):
    KNOWN.append(function)
    return function


def explanation(x, finding):
    """Returns the name of the first known fault that accounts for the finding, or None."""
    return next((fault.__name__ for fault in KNOWN if fault(x, finding)), None)


def during(x, *steps):
    return x.step is not None and x.step.name in steps
