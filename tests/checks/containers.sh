#!/usr/bin/env bash
# Runs the same small images in Docker and in Onrush, and compares what their entry points report. The images are made
# from BusyBox and this machine's runuser, so no registry is needed.
#
#   tests/checks/containers.sh ONRUSH      ONRUSH: the binary of the node
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/containers.sh ONRUSH}")
readonly root binary name=onrush-containers-$$

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_command busybox "to build images" busybox-static
use_command bwrap "to run images" bubblewrap
docker info >/dev/null 2>&1 || skip_unsupported "no Docker engine to compare with"
bwrap --unshare-all --dev-bind / / true 2>/dev/null || skip_unsupported "this host does not support namespaces"
! ldd "$(command -v busybox)" >/dev/null 2>&1 || skip "busybox is not static (Debian: busybox-static)"

remove_from_docker() { docker rm --force --volumes "$name" || true; docker rmi "$name":{root,first,latest} || true; }
trap 'remove_from_docker >/dev/null 2>&1; clean_up' EXIT

fail() { printf 'containers: FAILED: %s\n' "$*"; tail -n 20 "$work/commands.log" "$work/log"; exit 1; } >&2
onrush() { "$binary" --api "$api" "$@" </dev/null 2>>"$work/commands.log"; }

# eventually COMMAND...: prints the output of its first success.
eventually() {
  local attempt
  for ((attempt = 0; attempt < 300; attempt++)); do
    "$@" 2>/dev/null && return
    sleep 0.1
  done
  fail "no success of: $*"
}

create_files() {
  local applet runuser module file
  mkdir -p "$files"/{bin,etc/pam.d,jail,tmp,var/run,www}
  cp "$(command -v busybox)" "$files/bin/busybox"
  ln "$files/bin/busybox" "$files/jail/busybox"
  for applet in $(busybox --list | grep -vx busybox); do ln -s busybox "$files/bin/$applet"; done
  printf 'root:x:0:0::/:/bin/sh\nweb:x:33:33::/www:/bin/sh\n' >"$files/etc/passwd"
  printf 'root:x:0:\nweb:x:33:\n' >"$files/etc/group"

  runuser=$(PATH=$PATH:/usr/sbin:/sbin command -v runuser) || skip "no runuser command (Debian: util-linux)"
  module=$(find /lib/ /lib64/ -name pam_permit.so -print -quit)
  for file in "$module" $(ldd "$runuser" "$module" | awk '/\(0x/ && $(NF-1) ~ /^\// { print $(NF-1) }' | sort -u); do
    cp --dereference --parents "$file" "$files"
  done
  cp "$runuser" "$files/bin/runuser"
  for file in auth account session; do echo "$file required $module"; done >"$files/etc/pam.d/runuser"

  cat >"$files/as-root" <<'END'
trap 'sleep 0.3; echo "stopped by its signal"; exit' QUIT
{
  su web -c 'echo su'
  runuser -u web -- echo runuser
  chroot /jail /busybox ls /
  echo volume >/data/file && cat /data/file
  ulimit -n 4096 && ulimit -n
  mkfifo /dev/pipe && head -c 3 /dev/zero | wc -c
} >/www/index.html 2>&1
httpd -f -p 8080 -h /www &
wait
END
  cat >"$files/etc/inittab" <<'END'
::sysinit:/bin/sh -c 'cat /proc/1/comm >/www/index.html; echo $PPID >>/www/index.html'
::respawn:/bin/httpd -f -p 8080 -h /www
::shutdown:/bin/echo stopped by its signal
END
}

# compare FUNCTION EXPECTED FLAG...: makes an image of the container $name. Both must serve the expected page,
# and deliver the stop signal.
compare() {
  local page
  docker commit "$name" "$name:$1" >/dev/null
  docker start "$name" >/dev/null
  page=$(eventually docker exec "$name" wget -q -O - http://127.0.0.1:8080/)
  [[ $(xargs <<<"$page") == "$2" ]] || fail "$1 in Docker: expected \"$2\", got \"$page\""

  docker save --output "$work/image.tar" "$name:$1"
  onrush deploy "$1" --image "$work/image.tar" "${@:3}" >/dev/null || fail "$1 is refused"
  page=$(curl --silent --show-error "$gateway/function/$1/")
  [[ $(xargs <<<"$page") == "$2" ]] || fail "$1 in Onrush: expected \"$2\", got \"$page\""

  docker stop "$name" >/dev/null
  eventually has_stopped docker logs "$name"
  eventually has_stopped onrush logs "$1"
  echo "containers: $1: $2"
}

has_stopped() { [[ $("$@") == *"stopped by its signal"* ]]; }

readonly files=$work/files
create_files
tar -C "$files" -c . | docker import - "$name" >/dev/null
# A process stops soon after its call, and only the function's own time is enough for its clean-up.
printf '[tune.process]\nidle-timeout = "200ms"\nfreeze = false\nstop-grace = "100ms"\n' >"$work/node.toml"
start_node "$binary" --insecure --config "$work/node.toml"

docker create --name "$name" --network none --volume /data --stop-signal SIGQUIT "$name" sh /as-root >/dev/null
compare root "su runuser busybox volume 4096 3" --user root --scratch /data --stop-timeout 10s

docker rm --volumes "$name" >/dev/null
docker create --name "$name" --network none "$name" /bin/init >/dev/null
compare first "init 1" --no-init --stop-timeout 10s
echo "containers: ok"
