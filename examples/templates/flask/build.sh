#!/bin/sh
# Installs requirements.txt into vendor/, unless that is up to date. Nodes install nothing.
set -eu
if cmp -s requirements.txt vendor/requirements.txt; then exit 0; fi

# The interpreter that nodes run, not one of a virtual environment.
python=/usr/bin/python3
rm -rf vendor
"$python" -m pip install --quiet --no-compile --target vendor -r requirements.txt
# Packages keep no modification times, so bytecode that depends on them would be compiled again at each start.
"$python" -m compileall -q --invalidation-mode unchecked-hash vendor
cp requirements.txt vendor/
