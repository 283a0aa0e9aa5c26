# shellcheck shell=bash
# Installs missing test tools, if that needs no password.

# The linter for the protobuf contract.
# shellcheck disable=SC2034 # used by the scripts that source this file
readonly buf_package=@bufbuild/buf@1.75.0

have() { command -v "$1" >/dev/null; }

# Installs Debian packages. Works only as root, as in containers.
apt_install() {
    [[ $(id -u) == 0 ]] && have apt-get || return 1
    { apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "$@"; } >/dev/null 2>&1
}

# rust_component NAME PROBE...: the probe fails when the toolchain lacks the component.
rust_component() {
    local name=$1
    shift
    "$@" >/dev/null 2>&1 || { have rustup && timeout 300 rustup component add "$name" >/dev/null 2>&1; }
}

rust_target() {
    local folder
    folder=$(rustc --print sysroot)/lib/rustlib/$1
    # Without a network, rustup retries for a long time.
    [[ -d $folder ]] || { have rustup && timeout 60 rustup target add "$1" >/dev/null 2>&1 && [[ -d $folder ]]; }
}

# npm_tool NAME PACKAGE: installs it below target, and adds it to PATH.
npm_tool() {
    local folder=$PWD/target/npm
    have "$1" || { have npm && timeout 120 npm install --no-fund --no-audit --prefix "$folder" "$2" >/dev/null 2>&1; }
    PATH=$folder/node_modules/.bin:$PATH
    have "$1"
}

# conda_tool NAME VERSION [PACKAGE]: installs it from conda-forge below target, and adds it to PATH.
conda_tool() {
    local folder=$PWD/target/conda/$1-$2
    have "$1" && return
    [[ -x $folder/bin/$1 ]] ||
        { have micromamba && timeout 300 micromamba create --yes --prefix "$folder" --override-channels --channel conda-forge "${3-$1}=$2" >/dev/null 2>&1; }
    PATH=$PATH:$folder/bin
    have "$1"
}

# python_tools NAME REQUIREMENT...: installs them in a venv below target, and puts that first on PATH.
python_tools() {
    local folder=$PWD/target/python/$1
    shift
    if [[ $(cat "$folder/installed" 2>/dev/null) != "$*" ]]; then
        { python3 -m venv "$folder" && timeout 300 "$folder/bin/pip" install --quiet --disable-pip-version-check "$@"; } >&2 || return 1
        echo "$*" >"$folder/installed"
    fi
    PATH=$folder/bin:$PATH
}

# mypy must find pytest's types, so they share a venv.
install_python_tools() { { have ruff && have mypy && have pytest; } || python_tools lint ruff==0.17.8 mypy==2.5.0 pytest==9.2.0; }
install_actionlint() { conda_tool actionlint 1.7.12; }
install_cargo_deny() { conda_tool cargo-deny 0.19.0; }
