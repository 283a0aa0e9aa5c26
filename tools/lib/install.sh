# shellcheck shell=bash
# Installs missing test tools below target. Only with may_install=yes does it change the system or the Rust toolchain.

may_install=no

have() { command -v "$1" >/dev/null; }

# Installs Debian packages, as root or with a sudo that needs no password.
apt_install() {
    local as_root=()
    [[ $may_install == yes ]] && have apt-get || return 1
    [[ $(id -u) == 0 ]] || as_root=(sudo -n)
    "${as_root[@]}" apt-get update -qq &&
        "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}

# rustup_add component|target NAME. Without a network, rustup would retry for a long time.
rustup_add() { [[ $may_install == yes ]] && have rustup && timeout 120 rustup "$1" add "$2"; }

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

# Loading the libraries as plugins checks that pytest's own interpreter has them.
has_python_tools() { have ruff && have mypy && pytest --noconftest -p cloudpickle -p numpy --help >/dev/null 2>&1; }

# provide TOOL: succeeds if the tool is there, or could be installed.
provide() {
    case $1 in
        actionlint) conda_tool actionlint 1.7.12 ;;
        buf) npm_tool buf @bufbuild/buf@1.76.0 ;;
        cargo-deny) conda_tool cargo-deny 0.19.0 ;;
        clippy) cargo clippy --version >/dev/null 2>&1 || rustup_add component clippy ;;
        clj-kondo) npm_tool clj-kondo clj-kondo@2025.10.23 ;;
        lein) have lein || apt_install leiningen ;;
        npm | shellcheck | sqlite3) have "$1" || apt_install "$1" ;;
        # mypy must find the types of the tests' libraries, so they share a venv.
        pytest | ruff) has_python_tools || python_tools lint ruff==0.17.9 mypy==2.5.0 pytest==9.2.0 cloudpickle==3.1.3 numpy==2.6.0 ;;
        rustfmt) cargo fmt --version >/dev/null 2>&1 || rustup_add component rustfmt ;;
        *-unknown-*) [[ -d $(rustc --print sysroot)/lib/rustlib/$1 ]] || rustup_add target "$1" ;;
        *) have "$1" ;;
    esac
}
