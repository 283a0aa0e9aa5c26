# shellcheck shell=bash
# Installs missing test tools, if that needs no password.

# What checks the contract.
# shellcheck disable=SC2034 # for those who source it
readonly buf_package=@bufbuild/buf@1.75.0

have() { command -v "$1" >/dev/null; }

# Debian's packages, on a machine where that needs no password: as root, such as in CI and in containers.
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
    # Without a network rustup tries for long.
    [[ -d $folder ]] || { have rustup && timeout 60 rustup target add "$1" >/dev/null 2>&1 && [[ -d $folder ]]; }
}

# npm_tool NAME PACKAGE: installed below target, and found on PATH from then on.
npm_tool() {
    local folder=$PWD/target/npm
    have "$1" || { have npm && timeout 120 npm install --no-fund --no-audit --prefix "$folder" "$2" >/dev/null 2>&1; }
    PATH=$folder/node_modules/.bin:$PATH
    have "$1"
}

# conda_tool NAME VERSION: installs it from conda-forge below target, and adds it to PATH.
conda_tool() {
    local folder=$PWD/target/conda/$1-$2
    have "$1" && return
    [[ -x $folder/bin/$1 ]] ||
        { have micromamba && timeout 300 micromamba create --yes --prefix "$folder" --override-channels --channel conda-forge "$1=$2" >/dev/null 2>&1; }
    PATH=$PATH:$folder/bin
    have "$1"
}

install_actionlint() { conda_tool actionlint 1.7.12; }
install_cargo_deny() { conda_tool cargo-deny 0.19.0; }
