#!/usr/bin/env bash
# The engine's C compiler: clang, which gets a copy of quickjs.c with the patches of this folder.
# rquickjs-sys has no other way to change its sources.
set -euo pipefail

arguments=()
for argument; do
  if [[ $argument == */quickjs.c ]]; then
    patched=${argument%.c}-patched.c
    cp "$argument" "$patched"
    for file in "$(dirname "$0")"/*.patch; do patch --quiet --fuzz=0 "$patched" "$file"; done
    argument=$patched
  fi
  arguments+=("$argument")
done
exec clang-19 "${arguments[@]}"
