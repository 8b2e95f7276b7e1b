# shellcheck shell=bash
# Installs missing Debian packages. Sourced by `x` and the other scripts.

# need_packages PURPOSE PACKAGE...: PURPOSE begins with "to", such as "to compile guests".
need_packages() {
  local purpose=$1 package missing=()
  shift
  if ! command -v dpkg-query >/dev/null; then
    printf 'x: not a Debian system: make sure that these packages are installed (%s): %s\n' "$purpose" "$*" >&2
    return
  fi
  for package in "$@"; do
    # shellcheck disable=SC2016 # a variable of dpkg, not of the shell
    [[ $(dpkg-query -W -f='${db:Status-Abbrev}' "$package" 2>/dev/null) == ii* ]] || missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  local command="apt-get install -y --no-install-recommends ${missing[*]}"
  if [[ $(id -u) != 0 ]]; then
    printf 'x: packages are missing (%s). Run: sudo %s\n' "$purpose" "$command" >&2
    exit 1
  fi
  printf 'x: installing packages %s: %s\n' "$purpose" "$command" >&2
  # Fresh images have no package lists, or old ones.
  DEBIAN_FRONTEND=noninteractive apt-get update -qq >&2
  # shellcheck disable=SC2086 # $command is split into words
  DEBIAN_FRONTEND=noninteractive $command -qq >/dev/null </dev/null
}
