#!/usr/bin/env bash
# Lints the shell, Python, JavaScript and TypeScript files that are not listed in scripts/lint/exempt.txt. Installs the
# linters if needed.
#
#   scripts/lint.sh [shell | python | javascript]      without an argument: all of them
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
readonly root config=scripts/lint
cd "$root"

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

# Python files that are tests or generate test cases. Their types are not checked.
readonly PYTHON_TESTS='(^|/)(tests/|test_[^/]*$)|_(test|cases)\.py$'

list_exempt() { grep -v '^#' "$config/exempt.txt"; }

check_exempt_files_exist() {
  local file
  while read -r file; do
    [[ -f $file ]] || { echo "$config/exempt.txt: $file does not exist: update or remove its line" >&2; exit 1; }
  done < <(list_exempt)
}

# select_files EXTENSIONS [INTERPRETERS]: sets $files to those with such an extension, or without any and with such a
# `#!` line. Ends the script if there are none.
select_files() {
  local listed file first_line extension="\.($1)$" shebang="^#!.*[/ ](${2:-})( |$)"
  listed=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard)
  files=()
  while read -r file; do
    [[ -f $file ]] || continue
    if [[ $file =~ $extension ]]; then
      files+=("$file")
    elif [[ -n ${2:-} && ${file##*/} != *.* ]] && read -r first_line <"$file" && [[ $first_line =~ $shebang ]]; then
      files+=("$file")
    fi
  done < <(grep -vxFf <(list_exempt) <<<"$listed")

  echo "files to lint: ${#files[@]}"
  ((${#files[@]})) || exit 0
}

lint_shell() {
  select_files 'sh|bash' 'sh|bash|dash'
  use_command shellcheck "to lint shell scripts" shellcheck
  shellcheck --external-sources "${files[@]}"
}

lint_python() {
  local file status=0
  select_files 'py|pyi' 'python3?'
  use_venv lint "$config/python.txt"
  "$venv/bin/ruff" check --no-cache --config "$config/ruff.toml" "${files[@]}" || status=1

  # One at a time: scripts in different folders may have the same module name.
  for file in "${files[@]}"; do
    [[ $file =~ $PYTHON_TESTS ]] && continue
    "$venv/bin/mypy" --config-file "$config/mypy.ini" --cache-dir "$tools_cache/mypy-lint" "$file" || status=1
  done
  return "$status"
}

lint_javascript() {
  local status=0
  # Both tools choose the language by the extension, so scripts without one are not selected.
  select_files '[cm]?[jt]s|[jt]sx'
  # Debian's ESLint and TypeScript are too old for current syntax.
  use_conda lint-js biome=2.4.10 typescript=5.9.3
  "$conda/bin/biome" lint --error-on-warnings --colors off "${files[@]}" || status=1
  "$conda/bin/node" "$conda/lib/node_modules/typescript/bin/tsc" --noEmit --allowJs --checkJs --skipLibCheck \
    --strict --noImplicitAny false --target esnext --module preserve --moduleDetection force \
    --allowImportingTsExtensions --jsx preserve "$config/node.d.ts" "${files[@]}" || status=1
  return "$status"
}

case ${1:-all} in
  shell | python | javascript)
    git rev-parse --git-dir >/dev/null 2>&1 || skip_unsupported "files are listed with git, and this is not a clone"
    check_exempt_files_exist
    "lint_$1"
    ;;
  all)
    status=0
    for language in shell python javascript; do "$root/scripts/lint.sh" "$language" || status=1; done
    exit "$status"
    ;;
  *) echo "usage: scripts/lint.sh [shell | python | javascript]" >&2; exit 2 ;;
esac
