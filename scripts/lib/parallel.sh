# Sourced by scripts/test: runs its parts in parallel, because most of them wait more than they compute.
#
#   start_part NAME COMMAND...   starts a part as soon as few enough others run
#   skip_part NAME REASON        reports a part as skipped, now and in the summary
#   wait_for_all_parts           waits for all parts that have started
#   retry_failed_parts           repeats each failed part once, alone; if it passes then, it is reported as flaky
#   print_summary                prints the failures and the sum of all test counts; fails if a part has failed
#
# The output of a part is printed when it ends. Interrupting the script (Ctrl-C) also ends its parts, each of which is a process group.
# shellcheck shell=bash
set -m

# With more parallel parts, broker and client sessions expire because the machine is too slow.
at_once=$(($(nproc) + 1))
outputs=$(mktemp -d)
# Temporary files of all parts are deleted with this folder.
export TMPDIR=$outputs/folders
mkdir "$TMPDIR"
number=0 skipped=()
declare -A names=() logs=() failed=() commands=() flaky=()

skip_part() {
  skipped+=("SKIPPED: $1 $2")
  echo "${skipped[-1]}"
}

start_part() {
  while ((${#names[@]} >= at_once)); do wait_for_one_part; done
  local log=$outputs/$((++number)).log TIMEFORMAT='(%0lR, processors were busy for %U s + %S s)'
  { time "${@:2}"; } >"$log" 2>&1 </dev/null &
  names[$!]=$1 logs[$!]=$log
  commands[$1]=$(printf '%q ' "${@:2}")
}

wait_for_one_part() {
  local pid status=0
  wait -n -p pid "${!names[@]}" || status=$?
  printf '\n== %s (ended after %d min)\n' "${names[$pid]}" $((SECONDS / 60))
  cat "${logs[$pid]}"
  if ((status > 0)); then
    echo "FAILED with status $status"
    failed[${names[$pid]}]=${logs[$pid]}
  fi
  unset "names[$pid]" "logs[$pid]"
}

wait_for_all_parts() {
  while ((${#names[@]} > 0)); do wait_for_one_part; done
}

retry_failed_parts() {
  local name first
  local -A before=()
  for name in "${!failed[@]}"; do before[$name]=${failed[$name]}; done
  for name in "${!before[@]}"; do
    # Renames the first log, so that only the second run is counted.
    first=${before[$name]%.log}.first
    mv "${before[$name]}" "$first"
    unset 'failed[$name]'
    printf '\n== once more, alone: %s\n' "$name"
    eval "start_part \"\$name\" ${commands[$name]}"
    wait_for_all_parts
    [[ -z ${failed[$name]:-} ]] || continue
    flaky[$name]=$first
    printf '\nflaky: %s\nIts first run:\n' "$name"
    cat "$first"
  done
}

print_summary() {
  local name
  for name in "${!flaky[@]}"; do
    printf '\nflaky: %s\n' "$name"
    reasons "${flaky[$name]}"
  done
  for name in "${!failed[@]}"; do
    printf '\nFAILED: %s\n' "$name"
    reasons "${failed[$name]}"
  done
  ((${#skipped[@]} == 0)) || printf '%s\n' '' "${skipped[@]}"
  # Cargo separates the counts by semicolons, other parts by commas. A failed part may have printed no counts.
  { grep -shE '^([0-9]+ passed|test result:)' "$outputs"/*.log | grep -oE '[0-9]+ (passed|failed|skipped|ignored)' || true; } |
    awk -v failed=${#failed[@]} -v skipped=${#skipped[@]} '
      { count[$2] += $1 }
      END {
        if (count["failed"]) failed = count["failed"]
        printf "\n%d passed, %d failed, %d skipped\n", count["passed"], failed, skipped + count["skipped"] + count["ignored"]
      }'
  ((${#failed[@]} == 0))
}

# Repeats the reasons for a failure at the end, because often only the end of the output is kept.
reasons() {
  grep -E -A 2 '^FAIL|^test .* FAILED$|panicked at' "$1" | cut -c 1-300 | tail -20 || true
}

end_parts() {
  trap - EXIT
  trap '' INT TERM
  local pid file i
  for pid in "${!names[@]}"; do kill -INT -- "-$pid" || true; done
  # Gives the parts ten seconds to clean up.
  for ((i = 0; i < 100 && $(jobs -rp | wc -l) > 0; i++)); do sleep 0.1; done
  for pid in "${!names[@]}"; do kill -KILL -- "-$pid" || true; done
  # Apache Kafka's brokers run in their own process groups.
  find "$TMPDIR" -path '*/node-*/pid' | while read -r file; do kill -KILL "$(cat "$file")" || true; done
  rm -rf --one-file-system "$outputs"
} 2>/dev/null
trap end_parts EXIT
trap 'exit 130' INT TERM
