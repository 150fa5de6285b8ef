"""A workload is a function `bench_NAME(bench)` in a module of this package. Its argument is a `Measurement`."""

import importlib
import pkgutil


def discover():
    return {
        f"{module.name}.{name.removeprefix('bench_')}": function
        for module in pkgutil.iter_modules(__path__)
        for name, function in vars(importlib.import_module(f"workloads.{module.name}")).items()
        if name.startswith("bench_")
    }
