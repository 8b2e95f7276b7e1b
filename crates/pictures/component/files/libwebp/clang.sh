#!/usr/bin/env bash
# The C compiler for libwebp, from Debian's packages clang-19, wasi-libc and libsimde-dev.
# The macros make libwebp choose its code for SSE, which includes the headers of this folder.
exec clang-19 "$@" --target=wasm32-wasi -isystem /usr/include/wasm32-wasi -idirafter /usr/include -msimd128 \
  -mbulk-memory -I "$(dirname "$0")" -D__SSE2__ -D__SSE4_1__ -DEMSCRIPTEN
