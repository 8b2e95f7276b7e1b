#!/bin/sh
# Compiles the function for this machine and runs it as a node would. Needs cc, or another compiler in CC.
set -eu
cd "$(dirname "$0")"
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT
${CC:-cc} function.c -o "$scratch/function"

# expect METHOD PATH BODY REPLY
expect() {
  reply=$(printf %s "$3" | REQUEST_METHOD=$1 PATH_INFO=$2 "$scratch/function" 2>/dev/null | sed '1,/^$/d')
  [ "$reply" = "$4" ] || { echo "$1 $2: expected '$4', got '$reply'" >&2; exit 1; }
}
expect GET /there '' 'Hello from {{name}} at /there!'
expect POST / ping ping
echo ok
