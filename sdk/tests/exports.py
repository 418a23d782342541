"""Prints what programs can rely on in the imported `synod` package, one fact per line.

A compatible later version prints all of these lines too.
"""

import inspect
from collections.abc import Callable, Iterator
from typing import Unpack, get_args, get_origin

import synod
import synod.pytest_plugin
import synod.testing


def describe(path: str, item: object) -> Iterator[str]:
    yield path
    if inspect.isclass(item):
        for base in item.__mro__:
            if not base.__name__.startswith("_"):
                yield f"{path} is a {base.__name__}"
            if base.__module__.startswith("synod"):
                for name in [*vars(base), *inspect.get_annotations(base)]:
                    member = getattr(item, name, None)
                    if not name.startswith("_") or (name.endswith("__") and inspect.isfunction(member)):
                        yield from describe(f"{path}.{name}", member)
    elif inspect.isfunction(item) or inspect.ismethod(item):
        yield from (f"{path} {fact}" for fact in describe_call(item))


def describe_call(function: Callable[..., object]) -> Iterator[str]:
    yield "is async" if inspect.iscoroutinefunction(function) else "is not async"
    parameters = inspect.signature(function).parameters.values()
    named = [each for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    yield f"requires {[each.name for each in named if each.default is each.empty]}"
    for position, each in enumerate(parameters):
        if get_origin(each.annotation) is Unpack:
            yield from (f"takes {name}" for name in get_args(each.annotation)[0].__annotations__)
        else:
            yield f"takes {each.name}"
        if each.kind < each.KEYWORD_ONLY:
            yield f"takes {each.name} at position {position}"


def main() -> None:
    for module in synod, synod.aio, synod.testing, synod.pytest_plugin:
        for name, item in vars(module).items():
            is_own = getattr(item, "__module__", None) == module.__name__ and not name.startswith("_")
            if is_own or name in getattr(module, "__all__", []):
                print(*describe(f"{module.__name__}.{name}", item), sep="\n")


if __name__ == "__main__":
    main()
