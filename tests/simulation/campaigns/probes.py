"""Code probes: proof that runs have passed the rare branches of the product's protocols.

A probe is a comment of the form `# Probe: a sentence.`, on a line of its own, where a statement could stand. So it
costs production nothing. A campaign imports the product with a counting statement in the place of each.
"""

import re
import sys
from importlib.machinery import PathFinder, SourceFileLoader
from pathlib import Path

from tests.simulation.campaigns.effects import took_effect
from tests.support.thresholds import PRODUCT

ROOT = Path(__file__).resolve().parents[3]
PROBE = re.compile(r"^( +)# Probe: (.+)\.$", re.MULTILINE)


def declared_probes(*folders: str) -> list[tuple[str, Path]]:
    """Return the sentence and the file of each probe in these folders, or else in the whole product."""
    return [
        (sentence, path)
        for folder in folders or PRODUCT
        for path in sorted((ROOT / folder).rglob("*.py"))
        for _, sentence in PROBE.findall(path.read_text("utf-8"))
    ]


def instrumented(source: str) -> str:
    """Return the source with a call of `_probe` for each probe. Line numbers stay as they are."""
    return PROBE.sub(lambda found: f"{found[1]}_probe({found[2]!r})", source)


class _Loader(SourceFileLoader):
    """Loads a module with its probes. It neither reads nor writes cached bytecode, which other processes share."""

    def exec_module(self, module):
        module._probe = took_effect
        source = instrumented(self.get_source(self.name))
        exec(compile(source, self.path, "exec"), vars(module))


class _Finder:
    """Gives the modules that have probes to `_Loader`."""

    def __init__(self, modules: set[str]) -> None:
        self._modules = modules

    def find_spec(self, name, path, target=None):
        if name not in self._modules:
            return None
        spec = PathFinder.find_spec(name, path, target)
        spec.loader = _Loader(name, spec.origin)
        return spec


def switch_probes_on(*folders: str) -> None:
    """Count the `declared_probes` that this process passes. It must not have imported the product yet."""
    paths = (path.relative_to(ROOT).with_suffix("") for _, path in declared_probes(*folders))
    modules = {".".join(path.parts) for path in paths}
    assert not modules & sys.modules.keys(), "the product was imported without its probes"
    sys.meta_path.insert(0, _Finder(modules))
