"""Every public name has a docstring of its own, for help(), editors and the manual's reference.

The test reads the source, so it needs none of the frameworks that the package integrates.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

PACKAGE = Path(__file__).resolve().parents[1] / "src/treaty"
MODULES = sorted(
    name
    for name in (path.relative_to(PACKAGE).as_posix() for path in PACKAGE.rglob("*.py"))
    if not re.search(r"(^|/)_(?!_init__)", name)
)
POINTER = re.compile(r"(See|Like|As|Same as) |[A-Z]\w+[A-Z]\w+ for ")  # or "OtherClass for asyncio"
Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef


def definitions(body: list[ast.stmt]) -> dict[str, Definition]:
    """The last definition of each name, which is the one after its overloads."""
    return {node.name: node for node in body if isinstance(node, Definition)}


def public(path: Path) -> dict[str, Definition]:
    """A module's own definitions, or those that its __all__ lists."""
    body = ast.parse(path.read_text("utf-8")).body
    found = definitions(body)
    lists = [node.value for node in body if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__"]
    if not lists:
        return found
    exported = ast.literal_eval(lists[0])
    for node in body:
        if isinstance(node, ast.ImportFrom) and node.level and node.module:
            names = [alias.name for alias in node.names if alias.name in exported]
            if names:
                source = public(path.parents[node.level - 1] / f"{node.module.replace('.', '/')}.py")
                found |= {name: source[name] for name in names if name in source}
    return {name: node for name, node in found.items() if name in exported}


def undocumented(names: dict[str, Definition]) -> Iterator[str]:
    for name, node in names.items():
        if name.startswith("_"):
            continue
        text = ast.get_docstring(node)
        if not text or POINTER.match(text):
            yield name
        if isinstance(node, ast.ClassDef):
            yield from (f"{name}.{member}" for member in undocumented(definitions(node.body)))


@pytest.mark.parametrize("module", MODULES)
def test_public_names_have_docstrings(module: str) -> None:
    assert ast.get_docstring(ast.parse((PACKAGE / module).read_text("utf-8")))
    assert list(undocumented(public(PACKAGE / module))) == []


def test_a_missing_docstring_and_a_pointer_are_found(tmp_path: Path) -> None:
    (tmp_path / "__init__.py").write_text("from ._a import A, B\n__all__ = ['A']")
    (tmp_path / "_a.py").write_text("class A:\n def f(s): 'See B.f().'\n def g(s): 'Commits.'\nclass B: ...")
    assert list(undocumented(public(tmp_path / "__init__.py"))) == ["A", "A.f"]
