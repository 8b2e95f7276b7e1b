#!/usr/bin/env bash
# Installs a package as docs/start/install.md says, and uses it. Runs as root in a container of tests/checks/release.sh.
#
#   try-package.sh tarball|deb|wheel FILE
set -euxo pipefail

[[ -f /check/echo.wasm ]] || { echo "this changes the system: run './x release --check' instead" >&2; exit 2; }
readonly package=$2
export ONRUSH_GATEWAY_ADDR=127.0.0.1:33080 ONRUSH_API_ADDR=127.0.0.1:33070 ONRUSH_PEER_ADDR=127.0.0.1:33071

# serve_a_call DATA_DIR COMMAND...: the command starts a node, which must also stop cleanly.
serve_a_call() {
  local output node cluster=(--api "$ONRUSH_API_ADDR" --token "@$1/admin-token")
  exec {output}< <(exec "${@:2}")
  node=$!
  timeout 60 grep -qx ready <&"$output"
  onrush deploy echo --wasm /check/echo.wasm "${cluster[@]}"
  [[ $(onrush invoke echo -d hello "${cluster[@]}") == hello ]]
  kill "$node"
  wait "$node"
}

# check_completions PREFIX ZSH_DIRECTORY
check_completions() {
  onrush help completion >/dev/null 2>&1 || return 0
  bash -c "source $1/share/bash-completion/completions/onrush && complete -p onrush"
  [[ -s $1/share/zsh/$2/_onrush && -s $1/share/fish/vendor_completions.d/onrush.fish ]]
}

try_tarball() {
  tar -xzf "$package" -C /usr/local --strip-components=1 --no-overwrite-dir
  check_completions /usr/local site-functions
  [[ -s /usr/local/share/doc/onrush/THIRD-PARTY-NOTICES ]]
  serve_a_call /tmp/data onrush start --data-dir /tmp/data
}

try_deb() {
  local start
  apt-get install -y "$package"
  [[ -z $(dpkg --verify onrush) ]]
  [[ $(stat -c '%U:%G %a' /etc/onrush.toml) == "root:onrush 640" ]]
  check_completions /usr vendor-completions
  # The container has no systemd, so the unit's command is run as the unit's user.
  read -ra start < <(sed -n 's/^ExecStart=//p' /lib/systemd/system/onrush.service)
  serve_a_call /var/lib/onrush setpriv --reuid onrush --regid onrush --init-groups "${start[@]}"

  # An upgrade keeps the settings, and a purge keeps the data.
  echo 'zone = "changed"' >>/etc/onrush.toml
  dpkg --install "$package"
  grep -q changed /etc/onrush.toml
  dpkg --purge onrush
  [[ ! -e /usr/bin/onrush && ! -e /etc/onrush.toml && -f /var/lib/onrush/admin-token ]]
}

try_wheel() {
  python3 -m venv /tmp/venv
  PATH=/tmp/venv/bin:$PATH
  pip install --no-index "$package"
  serve_a_call /tmp/data onrush start --data-dir /tmp/data
  pip uninstall --yes onrush
  [[ ! -e /tmp/venv/bin/onrush ]]
}

"try_$1"
