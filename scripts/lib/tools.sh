# shellcheck shell=bash
# Installs the tools of a check, or skips the check. Tools from PyPI and conda-forge are cached.

# shellcheck source=scripts/lib/packages.sh
source "$(dirname "${BASH_SOURCE[0]}")/packages.sh"
# shellcheck source=scripts/lib/skip.sh
source "$(dirname "${BASH_SOURCE[0]}")/skip.sh"

tools_cache=${ONRUSH_X_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush}

# use_command COMMAND PURPOSE PACKAGE...: installs these Debian packages unless the command exists.
use_command() {
  # In a subshell, because it exits if it cannot install.
  command -v "$1" >/dev/null || (need_packages "${@:2}") || true
  command -v "$1" >/dev/null || skip "no $1 command (Debian: ${*:3})"
}

# lock_tool FOLDER: waits for other checks that install the same tool. Sets $tool_lock to the descriptor to close.
lock_tool() {
  mkdir -p "$(dirname "$1")"
  exec {tool_lock}>"$1.lock"
  flock "$tool_lock"
}

# venv_path NAME REQUIREMENTS: where the virtual environment with these packages is cached.
venv_path() { echo "$tools_cache/$1/$({ cat "$2"; python3 --version 2>&1 || true; } | sha256sum | cut -c 1-16)"; }

# use_venv NAME REQUIREMENTS: sets $venv to a virtual environment with these packages.
use_venv() {
  python3 -c 'import ensurepip, venv' 2>/dev/null || (need_packages "to install Python packages" python3-venv) || true
  python3 -c 'import ensurepip, venv' 2>/dev/null || skip "no python3 with venv (Debian: python3-venv)"
  venv=$(venv_path "$1" "$2")
  lock_tool "$venv"
  if [[ ! -f $venv/complete ]]; then
    # Not built elsewhere and moved: installed scripts contain the path.
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/python" -m pip install --quiet -r "$2" || skip "the packages of $2 are not available"
    touch "$venv/complete"
  fi
  exec {tool_lock}>&-
}

# use_conda NAME PACKAGE...: sets $conda to an environment with these packages of conda-forge.
use_conda() {
  conda=$tools_cache/$1/$(sha256sum <<<"${*:2}" | cut -c 1-16)
  if [[ -f $conda/complete ]]; then return; fi

  command -v micromamba >/dev/null || skip_unsupported "no micromamba command to install ${*:2} from conda-forge"
  lock_tool "$conda"
  if [[ ! -f $conda/complete ]]; then
    rm -rf "$conda"
    micromamba create --quiet --yes --prefix "$conda" --override-channels --channel conda-forge "${@:2}" ||
      skip "${*:2} could not be installed from conda-forge"
    touch "$conda/complete"
  fi
  exec {tool_lock}>&-
}

# use_browser REQUIREMENTS: installs Chromium and sets $venv to its driver.
use_browser() {
  use_command chromium "to test pages" chromium fonts-dejavu-core
  use_venv browser "$1"
}
