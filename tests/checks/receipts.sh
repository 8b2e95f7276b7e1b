#!/usr/bin/env bash
# Runs the unit tests of examples/receipts. Then deploys it as staging and production on a private cluster of three
# nodes, each with a token for that environment alone, and uses both as a browser and a payment service would.
#
#   tests/checks/receipts.sh ONRUSH [--requirements]      ONRUSH: the binary of the nodes
#
# The functions use Debian's Flask, Gunicorn and Pillow. With --requirements, the deploys install them from PyPI.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/receipts.sh ONRUSH [--requirements]}")
readonly root binary PACKAGES=(curl gunicorn openssl python3-flask python3-pil)
declare -rA HOSTS=([staging]=staging.receipts.example.com [production]=receipts.example.com)

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"
nodes=()
stop_nodes() {
  local process
  ((${#nodes[@]} == 0)) || kill -KILL "${nodes[@]}" 2>/dev/null || true
  for process in "${nodes[@]}"; do wait "$process" 2>/dev/null || true; done
}
trap 'stop_nodes; clean_up' EXIT

say() { printf 'receipts: %s\n' "$*"; }
fail() {
  say "FAILED: $*; the last lines of the logs:"
  [[ -z ${environment:-} ]] || onrush logs --env "$environment" --since 1h | tail -n 40 || true
  tail -n 20 "$work/commands.log" "$work/log" "$work"/*/log
  exit 1
} >&2

onrush() { "$binary" "$@" </dev/null 2>>"$work/commands.log"; }
expect() { [[ $2 == *"$3"* ]] || fail "$1: expected \"$3\" in \"$2\""; }

# member SUBSCRIPTS: a part of the JSON document on standard input.
member() {
  local document
  document=$(cat)
  /usr/bin/python3 -c "import json, sys; print(json.load(sys.stdin)$1)" <<<"$document" || fail "no $1 in: $document"
}

# wait_until WHAT COMMAND...
wait_until() {
  local deadline=$((SECONDS + 60))
  until "${@:2}" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "no $1 within a minute"
    sleep 0.1
  done
}

# import_secrets ENVIRONMENT: each environment has values of its own.
import_secrets() {
  printf 'TEAM_PASSWORD=%s\nPAYMENTS_KEY=%s\n' "$1-password" "$1-key" >.env
  onrush secret import .env -n "$1" >/dev/null || fail "secrets of $1"
}

run_unit_tests() {
  start_node "$binary" --insecure
  local -x ONRUSH_API=$api
  import_secrets default
  onrush up >/dev/null || fail "onrush up"
  ONRUSH_STATE_URL=$api/v1 timeout 120 /usr/bin/python3 -m unittest || fail "the unit tests"
  stop_process "$node"
}

# start_member NUMBER [FLAG...]: a node of the private cluster. Its output is in $work/nNUMBER/out.
start_member() {
  launch_node "$work/n$1" "$binary" --name "n$1" --process-isolation available "${@:2}"
  nodes+=("$node")
  node=
}

address() { sed -n "s/^$2 //p" "$work/n$1/out"; }

start_cluster() {
  start_member 1
  start_member 2 --seed "$(address 1 peer)" --join-token "@$work/n1/data/join-token"
  start_member 3 --seed "$(address 1 peer)" --join-token "@$work/n1/data/join-token"
}

as_admin() { ONRUSH_API=$(address 1 api) ONRUSH_TOKEN=@$work/n1/data/admin-token onrush "$@"; }

# deploy ENVIRONMENT: leaves its context as the current one.
deploy() {
  as_admin host grant "${HOSTS[$1]}" -n "$1" >/dev/null || fail "host grant"
  as_admin token create "$1" --allow "$1:deploy+invoke+logs" >"$work/$1.token" || fail "token create"
  onrush login "$(address 2 api)" --name "$1" --token "@$work/$1.token" >/dev/null || fail "login"
  import_secrets "$1"
  onrush up --env "$1" >/dev/null || fail "onrush up --env $1"
}

# visit PATH [FLAG...]: a request to the site of $environment, through the third node.
visit() {
  curl --silent --show-error --max-time 60 --noproxy '*' --cacert "$work/n1/data/ca.pem" \
    --header "host: ${HOSTS[$environment]}" --cookie "$work/cookies" --cookie-jar "$work/cookies" \
    "${@:2}" "$(address 3 gateway)$1"
}
status() { visit "$@" --output /dev/null --write-out '%{http_code}'; }
has_thumbnail() { [[ $(visit /receipts) == *sig=* ]]; }
has_logged() { [[ $(onrush logs --env "$environment" --since 1h --grep "$1") == *"$1"* ]]; }

# pay RUN KEY: prints the status of the webhook.
pay() {
  local event="{\"run\": \"$1\", \"reference\": \"A-1\"}" signature
  signature=$(printf %s "$event" | openssl dgst -sha256 -hmac "$2" -r)
  status "/webhook/payments.$environment" --header "x-signature: ${signature%% *}" --data "$event"
}

check_receipts() {
  local upload
  expect "the page" "$(visit /)" "<h1>Receipts</h1>"
  expect "receipts without a session" "$(status /receipts)" 401
  expect "login" "$(status /login --data "user=ada&password=$environment-password")" 200
  expect "receipts of a new environment" "$(visit /receipts)" "[]"

  upload=$(visit /receipts --data cents=1250 | member '["upload"]')
  expect "the upload" "$(status "$upload" --upload-file "$root/examples/image/sample.jpg")" 200
  wait_until thumbnail has_thumbnail
  upload=$(visit /receipts | member '[0]["thumbnail"]')
  expect "the thumbnail" "$(visit "$upload" --output /dev/null --write-out '%{content_type}')" image/jpeg
}

check_jobs() {
  local run mail link
  expect "an invitation" "$(status /invitations --data to=grace@example.com)" 200
  wait_until "mail in the log" has_logged "mail to grace@example.com"
  expect "the schedule" "$(onrush result "$(onrush schedule run nightly -n "$environment")" --wait 30s)" '"receipts":1'

  run=$(visit /payouts --request POST | member '["run"]')
  expect "a payment with another key" "$(pay "$run" other-key)" 401
  expect "a payment" "$(pay "$run" "$environment-key")" 202
  mail=$(onrush result "$run" --wait 60s) || fail "the payout"
  expect "the payout" "$mail" "12.50 paid as A-1"
  link=$(member '["link"]' <<<"$mail")
  expect "the link" "$link" "https://${HOSTS[$environment]}/objects/"
  expect "the statement" "$(visit "/${link#https://*/}" | grep -aom 1 %PDF)" %PDF

  expect "a job through the route" "$(status /mail --data '{}')" 404
  expect "a job by name" "$(status "/function/jobs.$environment/mail" --data '{}')" 401
}

(need_packages "to run examples/receipts" "${PACKAGES[@]}") || skip "not all of these are installed: ${PACKAGES[*]}"
export XDG_CONFIG_HOME=$work/config
cp -rL "$root/examples/receipts" "$work/receipts"
cd "$work/receipts"
[[ ${2:-} == --requirements ]] || rm requirements.txt

run_unit_tests
start_cluster
for environment in staging production; do deploy "$environment"; done
onrush context use staging >/dev/null
refusal=$("$binary" up --env production 2>&1) && fail "the token of staging has deployed production"
expect "production with the token of staging" "$refusal" "does not allow production"

for environment in staging production; do
  onrush context use "$environment" >/dev/null
  check_receipts
  check_jobs
  say "$environment passed after $SECONDS s"
done
