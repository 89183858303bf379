"""Builds each program once, with the artifacts that the environment selects (see `check`)."""

import os
import pathlib
import re
import shutil
import subprocess
import sys

from plan import Plan

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PROGRAMS = HERE / "programs"
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").absolute()


def selected(variable: str, default: pathlib.Path) -> pathlib.Path:
    return pathlib.Path(os.environ.get(variable) or default).absolute()


BINARY = selected("BIN", TARGET / "debug/logdrive")
LIBRARY = selected("LIB", TARGET / "debug/liblogdrive.so")
INCLUDE = selected("INCLUDE", ROOT / "include")
RUST_PROGRAM = selected("RUST_PROGRAM", TARGET / "debug/examples/twin")
WORK = selected("TWIN_BUILD_DIR", TARGET / "twin")


def peer(name: str) -> pathlib.Path:
    path = selected("PEERS_DIR", ROOT / "target/peers") / name
    assert (path / ".installed").exists(), f"run tests/peers/setup.sh {name}"
    return path


def run(*command: object, **options) -> str:
    """Returns the standard output of a command that must succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, errors="replace", **options)
    assert done.returncode == 0, f"{' '.join(words)} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def make(target: pathlib.Path, inputs: list[pathlib.Path], *command: object) -> None:
    """Runs the command, unless neither it nor an input has changed since it made `target`."""
    stamp = target.with_name(f"{target.name}.stamp")
    state = repr([command, [(path, path.stat().st_mtime_ns) for path in inputs]])
    if target.exists() and stamp.exists() and stamp.read_text() == state:
        return
    run(*command)
    stamp.write_text(state)


def build_native_host() -> None:
    WORK.mkdir(parents=True, exist_ok=True)
    soname = re.search(r"SONAME.*\[(.*)\]", run("readelf", "--dynamic", LIBRARY))[1]
    for name in ("liblogdrive.so", soname):
        (WORK / name).unlink(missing_ok=True)
        (WORK / name).symlink_to(LIBRARY)
    for target, source, *command in [
        ("host.o", "host.cpp", "g++", "-std=c++23", "-fPIC", "-c"),
        ("host_signals.o", "host_signals.cpp", "g++", "-std=c++23", "-fPIC", "-c"),
        ("liblibrary.so", "library.c", "gcc", "-shared", "-fPIC"),
        ("loader", "loader.c", "gcc"),
    ]:
        make(WORK / target, [PROGRAMS / source, *sorted(PROGRAMS.glob("*.h*"))], *command, PROGRAMS / source, "-o", WORK / target)


def framework_libraries(framework: str) -> list[str]:
    if framework == "absl":
        environment = {**os.environ, "PKG_CONFIG_LIBDIR": str(peer("cpp-loggers") / "lib/pkgconfig")}
        return run("pkg-config", "--libs-only-l", "absl_log", "absl_log_initialize", env=environment).split()
    return {"cpp": ["-lfmt"], "spdlog": ["-lspdlog", "-lfmt"], "glog": ["-lglog"]}.get(framework, [])


def build_native(framework: str) -> None:
    """Compiles the framework's adapter, and links it as a program and a plugin in both orders."""
    loggers = peer("cpp-loggers")
    adapter = WORK / f"{framework}.o"
    source = PROGRAMS / ("c.c" if framework == "c" else f"{framework}.cpp")
    compiler = ["gcc"] if framework == "c" else ["g++", "-std=c++23"]
    flags = ["-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL", "-DGLOG_USE_GLOG_EXPORT", "-fPIC"]
    flags += [f"-I{INCLUDE}", f"-isystem{loggers}/include"]
    inputs = [source, *sorted(PROGRAMS.glob("*.h*")), *sorted(INCLUDE.rglob("*.h*"))]
    make(adapter, inputs, *compiler, *flags, "-c", source, "-o", adapter)

    objects = [WORK / "host.o", WORK / "host_signals.o", adapter]
    paths = [f"-L{WORK}", f"-L{loggers}/lib", f"-Wl,-rpath,{WORK}:{loggers}/lib", "-pthread"]
    others = ["-llibrary", *framework_libraries(framework)]
    orders = {"logdrive_last": [*others, "-llogdrive"], "logdrive_first": ["-llogdrive", *others]}
    kinds = {"": [], ".so": ["-shared", f"-Wl,--version-script={PROGRAMS}/plugin.map"]}
    for order, libraries in orders.items():
        for suffix, kind in kinds.items():
            target = WORK / f"{framework}-{order}{suffix}"
            make(target, objects, "g++", *kind, *objects, *paths, *libraries, "-o", target)


def build_python() -> None:
    environment = WORK / "python"
    python = environment / "bin/python"
    pip = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    versions = ROOT / "bindings/python/tests/requirements.txt"
    make(environment, [], sys.executable, "-m", "venv", environment)
    make(environment / "lib", [versions], *pip, "--constraint", versions, "structlog", "loguru")
    wheel = os.environ.get("WHEEL")
    if not wheel:
        run(*pip, "maturin")
        shutil.rmtree(WORK / "wheels", ignore_errors=True)
        arguments = ["--manifest-path", ROOT / "bindings/python/Cargo.toml", "--interpreter", python]
        run(environment / "bin/maturin", "build", *arguments, "--target-dir", TARGET, "--out", WORK / "wheels")
        (wheel,) = (WORK / "wheels").glob("*.whl")
    make(python, [pathlib.Path(wheel)], *pip, "--no-index", "--force-reinstall", wheel)


def java_class_path() -> str:
    return f"{WORK}/java:{WORK}/logdrive.jar:{peer('rolling')}/libs/*"


def build_java() -> None:
    jar = os.environ.get("JAR")
    if not jar:
        environment = {"JNI_LIBRARY": str(TARGET / "debug/liblogdrive_jni.so"), **os.environ}
        binding = ROOT / "bindings/java"
        run("mvn", "--batch-mode", "-f", binding / "pom.xml", "-Dmaven.test.skip", "package", env=environment)
        jar = max(binding.glob("target/logdrive-*[0-9].jar"), key=os.path.getmtime)
    shutil.copy2(jar, WORK / "logdrive.jar")
    sources = sorted(PROGRAMS.glob("*.java"))
    javac = ["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", java_class_path()]
    make(WORK / "java", [*sources, WORK / "logdrive.jar"], *javac, "-d", WORK / "java", *sources)


def command(plan: Plan) -> list[object]:
    match plan.language:
        case "native" if plan.end == "unload":
            return [WORK / "loader", WORK / f"{plan.framework}-{plan.link_order}.so"]
        case "native":
            return [WORK / f"{plan.framework}-{plan.link_order}"]
        case "python":
            return [WORK / "python/bin/python", PROGRAMS / "program.py"]
        case "java":
            return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", java_class_path(), "Program"]
    return [RUST_PROGRAM]
