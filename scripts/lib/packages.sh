# shellcheck shell=bash
# Installs missing Debian packages. Sourced by `x` and the other scripts.

# need_packages PURPOSE PACKAGE...: PURPOSE begins with "to", such as "to compile guests".
need_packages() {
  local purpose=$1 package known missing=()
  shift
  if ! command -v dpkg-query >/dev/null; then
    printf 'x: not a Debian system: make sure that these packages are installed (%s): %s\n' "$purpose" "$*" >&2
    return
  fi
  # shellcheck disable=SC2016 # variables of dpkg, not of the shell
  known=$(dpkg-query -W -f='<${Package} ${db:Status-Abbrev}>' "$@" 2>/dev/null) || true
  for package in "$@"; do
    [[ $known == *"<$package ii"* ]] || missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  local command="apt-get install -y --no-install-recommends ${missing[*]}"
  local as_root=()
  [[ $(id -u) == 0 ]] || as_root=(sudo)
  printf 'x: installing packages %s: %s\n' "$purpose" "${as_root[*]:+sudo }$command" >&2
  # Fresh images have no package lists, or old ones.
  if ! "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive sh -c "apt-get update -qq && $command -qq" >/dev/null </dev/null
  then
    printf 'x: packages are missing (%s). Run as root: %s\n' "$purpose" "$command" >&2
    exit 1
  fi
}
