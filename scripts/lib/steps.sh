# shellcheck shell=bash
# Runs the steps of the gate, one or several at a time, and sums up their results and times.

passed=0 failed=0 skipped=0
failures=() failure_ends=() skips=()
# Each step has a folder in it, with its "name", "log", "skips", "status" and "times".
steps_folder=$(mktemp -d)
# The folders of the steps in the background, by their process groups.
declare -A running_steps=()
# Steps wait for much of their time.
parallel_steps=$(($(nproc) + 1))

end_steps() {
  local group
  for group in "${!running_steps[@]}"; do kill -- "-$group" 2>/dev/null || true; done
  rm -rf "$steps_folder"
}

# new_step NAME: prints the folder for a step.
new_step() {
  local folder
  folder=$(mktemp -d -p "$steps_folder")
  echo "$1" >"$folder/name"
  : >"$folder/skips"
  echo "$folder"
}

# run_command FOLDER COMMAND...
run_command() { (set -e; export ONRUSH_SKIPS=$1/skips; "${@:2}") </dev/null 2>&1; }

# execute_step FOLDER COMMAND...: must run in a subshell, and not as a condition, which would switch errexit off inside
# the step.
execute_step() {
  local TIMEFORMAT='%0R %0U %0S' status
  set +e
  { time run_command "$@"; status=$?; } 2>"$1/times"
  echo "$status" >"$1/status"
}

# step NAME COMMAND...: runs a command, and shows its output as it comes.
step() {
  local folder
  folder=$(new_step "$1")
  printf '\n==> %s\n' "$1"
  execute_step "$folder" "${@:2}" | tee "$folder/log"
  count_step "$folder"
}

# start_step NAME COMMAND...: the same in the background, as soon as there is room. Its output is shown when it ends.
start_step() {
  local folder
  wait_for_steps $((parallel_steps - 1))
  folder=$(new_step "$1")
  # In a process group of its own, so that an interrupted run can end it, and so that it does not ignore SIGINT.
  set -m
  execute_step "$folder" "${@:2}" >"$folder/log" &
  running_steps[$!]=$folder
  set +m
}

# wait_for_steps [COUNT]: waits until at most COUNT steps, or none, run in the background.
wait_for_steps() {
  local group folder
  while ((${#running_steps[@]} > ${1:-0})); do
    sleep 0.2
    for group in "${!running_steps[@]}"; do
      kill -0 "$group" 2>/dev/null && continue
      folder=${running_steps[$group]}
      unset "running_steps[$group]"
      printf '\n==> %s\n' "$(<"$folder/name")"
      cat "$folder/log"
      count_step "$folder"
    done
  done
}

without_colors() { sed -E 's/\x1b\[[0-9;]*m//g' "$@"; }

# count_tests LOG PATTERN: sums the numbers before a word, over the summary lines of cargo test and nextest.
count_tests() {
  without_colors "$1" | grep -aE '^test result:|^ +Summary \[' |
    grep -oE "[0-9]+ (tests? )?($2)" | awk '{ sum += $1 } END { print sum + 0 }' || true
}

# list_skips FOLDER NAME: what a step has skipped and why, one line for each.
list_skips() {
  sort -u "$1/skips"
  sed -nE "s/^skipped: /$2: /p; s/^skipped \(unsupported\): /$2: unsupported: /p" "$1/log"
}

# count_step FOLDER: adds the results of a step that has ended to the totals.
count_step() {
  local log=$1/log verdict=passed name status=1 seconds=0 user=0 system=0 good bad ignored returned_early
  name=$(<"$1/name")
  # A step that was killed has neither.
  if [[ -s $1/status ]]; then
    status=$(<"$1/status")
    read -r seconds user system < <(tail -n 1 "$1/times")
  fi

  good=$(count_tests "$log" passed) bad=$(count_tests "$log" 'failed|timed out|exec failed')
  ignored=$(count_tests "$log" 'skipped|ignored')
  # The test runner has counted these tests as passed. A test may have several lines.
  returned_early=$(sed 's/: .*//' "$1/skips" | sort -u | wc -l)
  good=$((good > returned_early ? good - returned_early : 0)) ignored=$((ignored + returned_early))
  mapfile -t -O "${#skips[@]}" skips < <(list_skips "$1" "$name")
  if [[ ${CI:-} == true ]] && grep -aq '^skipped: ' "$log"; then
    echo "a tool is missing, which is a failure in CI"
    status=1
  fi

  if ((status != 0)); then
    verdict=FAILED
    failures+=("$name")
    failure_ends+=("==> the end of the failed step $name" "$(tail -n 60 "$log")")
    # A step may also fail before it runs any test.
    ((bad > 0)) || bad=1
  elif grep -aqE '^skipped( \(unsupported\))?: ' "$log"; then
    verdict=skipped
    ignored=$((ignored + 1))
  elif ((good + bad + ignored == 0)) && [[ $name != *tests* ]]; then
    good=1
  fi
  passed=$((passed + good)) failed=$((failed + bad)) skipped=$((skipped + ignored))
  printf '%7d %9d  %s\n' "$seconds" "$((user + system))" "$name" >>"$steps_folder/step-times"
  printf '==> %s: %s in %d s\n' "$name" "$verdict" "$seconds"
}

# The seconds, the program and the name of each test that nextest has run.
list_test_times() {
  without_colors "$steps_folder"/*/log |
    sed -nE 's/^ +(PASS|LEAK|FAIL|TIMEOUT|SIG[A-Z]+) \[ *([0-9.]+)s\] +(\([^)]*\) )?/\2 /p' | sort -u
}

report_times() {
  printf '\nseconds processor  step (some overlap)\n'
  sort -rn "$steps_folder/step-times" | awk '$1 > 0'
  printf '\nseconds  the slowest programs of tests (sums)\n'
  list_test_times | awk '{ sum[$2] += $1 } END { for (name in sum) printf "%7d  %s\n", sum[name], name }' |
    sort -rn | sed -n 1,10p
  printf '\nseconds  the slowest tests\n'
  list_test_times | sort -rn | awk 'NR <= 20 { printf "%7d  %s %s\n", $1, $2, $3 }'
}

# Prints the times and the totals. Fails if a step has failed.
report_steps() {
  report_times
  # Some CI systems keep only the end of a log.
  if ((${#failures[@]})); then printf '\n%s\n' "${failure_ends[@]}"; fi
  printf '\ntotal: %d min %d s\n' "$((SECONDS / 60))" "$((SECONDS % 60))"
  if ((${#skips[@]})); then printf 'skipped: %s\n' "${skips[@]}"; fi
  if ((${#failures[@]})); then printf 'failed: %s\n' "${failures[@]}"; fi
  printf '%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
  ((failed == 0))
}
