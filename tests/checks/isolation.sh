#!/usr/bin/env bash
# Runs the process isolation tests (docs/operate/isolation.md) in a small virtual machine whose kernel supports every
# isolation layer, for hosts without control groups. Runs them as root and as an unprivileged user, in two minutes.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
cache=${ONRUSH_X_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush}/kernel
readonly root target cache
cd "$root"

# shellcheck source=scripts/lib/packages.sh
source "$root/scripts/lib/packages.sh"

# The virtual machine's programs. It also has a kernel, the tests, and the shared libraries of all of these.
readonly PROGRAMS=(bash perl cat ls id head du sleep grep hostname yes setpriv bwrap)

# Debian's newest kernel for virtual machines.
kernel() {
  if ! compgen -G "$cache/boot/vmlinuz-*" >/dev/null; then
    local package
    package=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image-/ { print $2; exit }')
    mkdir -p "$cache"
    (cd "$cache" && apt-get download "$package" >&2 && dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x ./boot)
    rm -f "$cache"/*.deb
  fi
  compgen -G "$cache/boot/vmlinuz-*" | tail -n 1
}

# put FILE [TARGET]: copies a program and its shared libraries into the virtual machine.
put() {
  local library
  install -D "$1" "$machine${2:-$1}"
  for library in $(ldd "$1" | grep -o '/[^ ]*'); do
    install -D "$library" "$machine$(readlink -f "$(dirname "$library")")/$(basename "$library")"
  done
}

need_packages "to run a virtual machine" qemu-system-x86 cpio busybox-static bubblewrap jq
# The same build as in the gate: a single package would have other features, and compile its dependencies again.
tests=$(cargo build --workspace --all-targets --locked --message-format=json-render-diagnostics |
  jq -r 'select(.target.name == "confine" and .profile.test) | .executable')
if [[ ! -x $tests ]]; then
  echo "cargo has not built the test \"confine\" of onrush-process" >&2
  exit 1
fi

machine=$(mktemp -d)
trap 'rm -rf "$machine"' EXIT
mkdir -p "$machine"/usr/{bin,sbin,lib,lib64} "$machine"/{proc,sys,dev,etc,new}
mkdir -m 1777 "$machine/tmp"
for folder in bin sbin lib lib64; do ln -s "usr/$folder" "$machine/$folder"; done
for program in "${PROGRAMS[@]}"; do put "$(command -v "$program")" "/usr/bin/$program"; done
cp -a --parents /usr/lib/x86_64-linux-gnu/perl-base "$machine"
cp /bin/busybox "$machine/usr/bin/"
ln -s bash "$machine/usr/bin/sh"
put "$tests" /tests
# The tests expect it at the path where it was built.
put "$target/debug/onrush-confine"
strip "$machine/tests" "$machine$target/debug/onrush-confine"

# Bubblewrap needs pivot_root, which does not work on the initial ramfs: everything is copied into a tmpfs.
cat >"$machine/init" <<'INIT'
#!/usr/bin/busybox sh
busybox mount -t tmpfs -o mode=755 none /new
for it in /*; do [ "$it" = /new ] || busybox cp -a "$it" /new/; done
exec busybox switch_root /new /main
INIT
cat >"$machine/main" <<'MAIN'
#!/usr/bin/busybox sh
export PATH=/usr/bin RUST_BACKTRACE=0
busybox mount -t proc none /proc
busybox mount -t devtmpfs none /dev
busybox mount -t sysfs none /sys
busybox mount -t cgroup2 none /sys/fs/cgroup
busybox ip link set lo up
groups=/sys/fs/cgroup
echo "+cpu +memory +pids" >$groups/cgroup.subtree_control
for user in 0 1000; do
  mkdir $groups/$user
  busybox chown $user $groups/$user $groups/$user/cgroup.procs $groups/$user/cgroup.subtree_control
  echo "as user $user"
  bash -c "echo \$\$ >$groups/$user/cgroup.procs; exec setpriv --reuid $user --regid $user --clear-groups /tests --nocapture"
done
busybox poweroff -f
MAIN
chmod 755 "$machine" "$machine/init" "$machine/main"
(cd "$machine" && find . | cpio --quiet -o -H newc | gzip -1) >"$machine.disk"
trap 'rm -rf "$machine" "$machine.disk"' EXIT

# Emulated, as nested virtualisation is not always available. This is fast enough.
timeout 600 qemu-system-x86_64 -accel tcg,thread=multi -cpu max -smp 2 -m 3000 -nographic -no-reboot \
  -kernel "$(kernel)" -initrd "$machine.disk" -append "console=ttyS0 loglevel=1" </dev/null | tee "$machine/log"
# Both runs passed, and no test reported a missing isolation layer.
[[ $(grep -c '^test result: ok' "$machine/log") == 2 ]] && ! grep -q 'this host lacks' "$machine/log"
