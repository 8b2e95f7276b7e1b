#!/usr/bin/env bash
# The demo, run by `./x demo`: three nodes on loopback serve examples/poster to 200 visitors at once, and delete it.
#
#   scripts/demo.sh [--once] [--binary ONRUSH]
set -euo pipefail

root=$(realpath "$(dirname "$0")/..")
cd "$root"
target=${ONRUSH_X_TARGET:-${CARGO_TARGET_DIR:-$root/target}}
picture=examples/poster/sample.jpg
readonly root target picture
readonly VISITORS=200
unset ONRUSH_API ONRUSH_TOKEN ONRUSH_GATEWAY ONRUSH_NAMESPACE

# shellcheck source=scripts/lib/build.sh
source "$root/scripts/lib/build.sh"

once=no bin=
while (($#)); do
  case $1 in
    --once) once=yes; shift ;;
    --binary) bin=${2:?--binary needs a file}; shift 2 ;;
    *) echo "usage: ./x demo [--once] [--binary ONRUSH]" >&2; exit 2 ;;
  esac
done

say() { printf '%s\n' "$*"; }

work=$(mktemp -d)
nodes=()
bad=0

stop() {
  trap '' INT TERM
  if ((${#nodes[@]})); then
    say "stopping the nodes"
    kill "${nodes[@]}" 2>/dev/null || true
    local waited
    for ((waited = 0; waited < 150; waited++)); do
      kill -0 "${nodes[@]}" 2>/dev/null || break
      sleep 0.1
    done
    kill -9 "${nodes[@]}" 2>/dev/null || true
  fi
  rm -rf "$work"
}
trap stop EXIT
trap 'exit 130' INT TERM

fail() {
  say "FAILED: $*"
  local file
  for file in "$work"/node?.err; do
    if [[ -s $file ]]; then say "-- last lines of $(basename "$file" .err)"; tail -n 8 "$file"; fi
  done
  exit 1
}

check() { # check WHAT CONDITION...
  local what=$1
  shift
  if "$@"; then say "  ok: $what"; else say "  WRONG: $what"; bad=1; fi
}

# free_port FROM: sets `port` to the first port from there on that is free and that this script does not use yet.
declare -A taken=()
free_port() {
  local hex
  for ((port = $1; port < $1 + 500; port++)); do
    [[ -z ${taken[$port]:-} ]] || continue
    hex=$(printf '%04X' "$port")
    grep -qhE "^ *[0-9]+: [0-9A-F]+:$hex " /proc/net/{tcp,tcp6,udp,udp6} 2>/dev/null && continue
    taken[$port]=1
    return
  done
  fail "no free port between $1 and $port"
}

# send GATEWAY PATH CURL_ARGUMENT...: all gateways serve one site, as behind a load balancer.
send() { curl -sS --noproxy '*' --max-time 120 -H "host: ${gateways[0]}" "${@:3}" "http://${gateways[$1]}$2"; }

# field NAME: prints a text of the JSON object on standard input.
field() { sed -n "s/.*\"$1\":\"\([^\"]*\)\".*/\1/p"; }

# publish TITLE: uploads the picture, and sets `id` and `key`.
publish() {
  local upload
  upload=$(send 0 /api/uploads -f -X POST) || fail "no upload was signed"
  id=$(field id <<<"$upload") key=$(field key <<<"$upload")
  send 0 "$(field url <<<"$upload")" -f -T "$picture" -o /dev/null || fail "the photo was not stored"
  send 0 "/api/posters/$id" -f -X PUT -H "x-poster-key: $key" -d "$1" -o /dev/null || fail "it was not published"
}

# visit COUNT: each visitor gets the page, the card and one width at once. Prints the status and seconds of each request.
visit() {
  local i path
  for ((i = 0; i < $1; i++)); do
    for path in "p/$id?fbclid=$i" "p/$id/card.jpg" "cdn-cgi/image/width=$((i % 4 * 400 + 400)),format=auto/p/$id/photo.jpg"; do
      printf 'url = "http://%s/%s"\noutput = "/dev/null"\n' "${gateways[i % 3]}" "$path"
    done
  done | curl -sS --no-progress-meter --noproxy '*' --max-time 120 -Z --parallel-immediate --parallel-max "$1" -K - \
    -H "host: ${gateways[0]}" -H 'accept: image/webp,*/*' -w '%{http_code} %{time_total}\n'
}

# count_decodes SOURCE: the sum over all nodes.
count_decodes() {
  local api
  for api in "${apis[@]}"; do curl -sS --noproxy '*' "http://$api/metrics"; done |
    awk -v label="source=\"$1\"" '/^onrush_pictures_decodes_total/ && index($0, label) { sum += $2 } END { print sum + 0 }'
}

# jpeg_size FILE: prints WIDTHxHEIGHT, from the frame header.
jpeg_size() {
  od -An -v -tu1 "$1" | tr -s ' ' '\n' | awk '
    NF { b[n++] = $1 }
    END {
      for (i = 2; i < n - 9; i += 2 + b[i + 2] * 256 + b[i + 3]) {
        kind = b[i + 1]
        if (kind >= 192 && kind <= 207 && kind != 196 && kind != 200 && kind != 204) {
          print b[i + 7] * 256 + b[i + 8] "x" b[i + 5] * 256 + b[i + 6]; exit
        }
      }
    }'
}

if [[ -z $bin ]]; then
  say "building onrush; the first build takes long"
  # The dev profile: guests are as fast as in a release build, since Cranelift compiles them. Cargo shows the progress.
  build_binaries onrush
  bin=$target/debug/onrush
fi

gateways=() apis=() seeds=()
peers=()
for i in 1 2 3; do
  free_port $((8079 + i)); gateways+=("127.0.0.1:$port")
  free_port $((7060 + 10 * i)); apis+=("127.0.0.1:$port")
  free_port $((7061 + 10 * i)); peers+=("127.0.0.1:$port"); seeds+=(--seed "127.0.0.1:$port")
done

for i in 0 1 2; do
  name=node$((i + 1))
  : >"$work/$name.out"
  # In a new session, so that Ctrl-C reaches only this script, which then stops the nodes.
  setsid "$bin" start --insecure --die-with-parent --name "$name" --data-dir "$work/$name" "${seeds[@]}" \
    --gateway "${gateways[i]}" --api "${apis[i]}" --peer "${peers[i]}" >"$work/$name.out" 2>"$work/$name.err" &
  nodes+=($!)
done

started=$SECONDS
for i in 0 1 2; do
  until grep -qx ready "$work/node$((i + 1)).out"; do
    kill -0 "${nodes[i]}" 2>/dev/null || fail "node$((i + 1)) stopped"
    ((SECONDS - started < 60)) || fail "node$((i + 1)) was not ready within 60 s"
    sleep 0.1
  done
done
say "three nodes are ready after $((SECONDS - started)) s:"
"$bin" cluster status --api "http://${apis[0]}"

say
say "deploying examples/poster through node1, and uploading a photo of $(jpeg_size "$picture")"
"$bin" up -f examples/poster --api "http://${apis[0]}"
publish "Midsummer in the meadow"
before=$(count_decodes original)

say
say "$VISITORS visitors open the new poster at once, through three gateways"
began=$(date +%s%N)
visit "$VISITORS" >"$work/burst" 2>"$work/burst.err" ||
  { sort "$work/burst.err" | uniq -c | head -n 5; say "  (curl reported errors)"; }
total=$((($(date +%s%N) - began) / 1000000))
awk '$1 == 200 { print $2 * 1000 }' "$work/burst" | sort -n | awk -v total="$total" '
  { t[NR] = $1 }
  END {
    if (NR == 0) exit
    printf "  %d succeeded within %d ms; p50 %d ms, p99 %d ms\n", NR, total, t[int((NR + 1) / 2)], t[int(NR * 0.99 + 0.5)]
  }'
good=$(grep -c '^200 ' "$work/burst" || true)
decodes=$(($(count_decodes original) - before)) cards=$(count_decodes svg)
send 1 "/p/$id/card.jpg" -f -o "$work/card.jpg" || fail "the card was not served"
check "all got the page, the card and one of four widths ($good requests)" test "$good" = $((3 * VISITORS))
# For the first width, for all later ones, and within the card.
check "the photo was decoded at most three times ($decodes)" test "$decodes" -le 3
check "one card was drawn ($cards)" test "$cards" = 1
check "the card has 1200x630 pixels" test "$(jpeg_size "$work/card.jpg")" = 1200x630

say
say "its author deletes it through node3"
send 2 "/api/posters/$id" -f -X DELETE -H "x-poster-key: $key" || fail "it was not deleted"
check "no gateway serves any part of it" test "$(visit 12 | grep -c '^404 ')" = 36

if [[ $once == yes ]]; then exit "$bad"; fi

publish "Made by three nodes"
cat <<TEXT

The cluster stays up until Ctrl-C. Open http://${gateways[0]}/p/$id, or make a poster at http://${gateways[0]}/.
In another terminal:
  $bin list --api http://${apis[0]}
  $bin cluster status --api http://${apis[2]}
TEXT
if [[ ${apis[0]} != *:7070 || ${gateways[0]} != *:8080 ]]; then
  say
  say "A default port was in use. Functions are at http://${gateways[0]}/function/NAME, and onrush needs:"
  say "  export ONRUSH_API=http://${apis[0]}"
fi
wait || true
