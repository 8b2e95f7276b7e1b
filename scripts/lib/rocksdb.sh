# shellcheck shell=bash
# Compiles RocksDB once into the user's cache, for every profile and every checkout. Cargo would compile it for each of
# them, and file by file, which spends most of the time on reading the same headers again.

# shellcheck source=scripts/lib/tools.sh
source "$(dirname "${BASH_SOURCE[0]}")/tools.sh"

# The flags of the crate librocksdb-sys for Linux with the feature "lz4". Warnings are for RocksDB's authors.
readonly ROCKSDB_FLAGS=(
  -std=c++20 -O2 -fPIC -ffunction-sections -fdata-sections -w -include cstdint
  -DNDEBUG -DLZ4 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX
  -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT
  -DROCKSDB_RANGESYNC_PRESENT
)
# More files in a unit save little, and each compiler needs more memory.
readonly ROCKSDB_FILES_PER_UNIT=22

# crate_folder NAME: where Cargo keeps the sources of this dependency. Downloads them if necessary.
crate_folder() {
  cargo metadata --locked --format-version 1 --filter-platform "$(rustc --print host-tuple)" |
    grep -oP "\"manifest_path\":\"\K[^\"]*/$1-[0-9][^/\"]*(?=/Cargo.toml\")"
}

# compile_rocksdb FOLDER: makes FOLDER/librocksdb.a. An interrupted run keeps the units that it has finished.
compile_rocksdb() (
  sources=$(crate_folder librocksdb-sys)
  lz4=$(crate_folder lz4-sys)
  mkdir -p "$1/units"
  cd "$1/units" || exit
  # The crate has a build_version.cc of its own, beside the folder "rocksdb".
  sed -e 's|^util/build_version.cc|build_version.cc|' -e 's|.*|#include "&"|' "$sources/rocksdb_lib_sources.txt" |
    split --lines "$ROCKSDB_FILES_PER_UNIT" --numeric-suffixes=1 --additional-suffix .cc - ""
  units=(*.cc)
  printf 'x: compiling RocksDB into %s; this happens once, and takes some minutes\n' "$1" >&2
  # shellcheck disable=SC2016 # The inner shell expands these.
  printf '%s\n' "${units[@]%.cc}" | xargs --max-procs "${CARGO_BUILD_JOBS:-$(nproc)}" -I UNIT sh -ec '
    unit=$1 count=$2 && shift 2
    [ -f "$unit.o" ] || { "$@" -c "$unit.cc" -o "$unit.part" && mv "$unit.part" "$unit.o"; } || exit 255
    echo "x: RocksDB: $(ls -- *.o | wc -l) of $count" >&2' sh UNIT "${#units[@]}" \
    "${CXX:-c++}" "${ROCKSDB_FLAGS[@]}" -I "$sources" -I "$sources/rocksdb" -I "$sources/rocksdb/include" \
    -I "$sources/rocksdb/third-party/gtest-1.8.1/fused-src" -I "$lz4/liblz4/lib"
  rm -f librocksdb.a
  ar crs librocksdb.a ./*.o
  mv librocksdb.a ..
  rm -r "$1/units"
)

# Makes Cargo link the library in the cache, unless the user has named one.
use_rocksdb() {
  local inputs folder
  [[ -z ${ROCKSDB_LIB_DIR:-} ]] || return 0
  inputs=$(grep -A 1 '^name = "librocksdb-sys"' Cargo.lock && "${CXX:-c++}" --version && uname -m)
  folder=$tools_cache/rocksdb/$(sha256sum <<<"$inputs ${ROCKSDB_FLAGS[*]}" | cut -c 1-16)
  lock_tool "$folder"
  [[ -f $folder/librocksdb.a ]] || compile_rocksdb "$folder"
  exec {tool_lock}>&-
  export ROCKSDB_LIB_DIR=$folder ROCKSDB_STATIC=1
}
