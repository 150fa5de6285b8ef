# Sourced by scripts/test: runs its parts in parallel, because most of them wait more than they compute.
#
#   part NAME COMMAND...    starts a part as soon as there is room
#   all_parts_end           waits for all parts that have started
#   try_failed_again        repeats each failed part once, alone; if it passes then, it is reported as unsteady
#   count_line              prints the failures and the sum of all test counts; fails if a part has failed
#
# The output of a part is printed when it ends. Interrupting the script (Ctrl-C) also ends its parts, each of which is a process group.
# shellcheck shell=bash
set -m

# With more parallel parts, broker and client sessions expire because the machine is too slow.
at_once=$(($(nproc) + 1))
said=$(mktemp -d)
# Temporary files of all parts are deleted with this folder.
export TMPDIR=$said/folders
mkdir "$TMPDIR"
number=0
declare -A names=() logs=() failed=() commands=() unsteady=()

part() {
  while ((${#names[@]} >= at_once)); do a_part_ends; done
  local log=$said/$((++number)).log TIMEFORMAT='(%0lR, processors were busy for %U s + %S s)'
  { time "${@:2}"; } >"$log" 2>&1 </dev/null &
  names[$!]=$1 logs[$!]=$log
  commands[$1]=$(printf '%q ' "${@:2}")
}

a_part_ends() {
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

all_parts_end() {
  while ((${#names[@]} > 0)); do a_part_ends; done
}

try_failed_again() {
  local name first
  local -A before=()
  for name in "${!failed[@]}"; do before[$name]=${failed[$name]}; done
  for name in "${!before[@]}"; do
    # Renames the first log, so that only the second run is counted.
    first=${before[$name]%.log}.first
    mv "${before[$name]}" "$first"
    unset 'failed[$name]'
    printf '\n== once more, alone: %s\n' "$name"
    eval "part \"\$name\" ${commands[$name]}"
    all_parts_end
    [[ -z ${failed[$name]:-} ]] || continue
    unsteady[$name]=$first
    printf '\nunsteady: %s\nIts first run:\n' "$name"
    cat "$first"
  done
}

count_line() {
  local name
  for name in "${!unsteady[@]}"; do
    printf '\nunsteady: %s\n' "$name"
    reasons "${unsteady[$name]}"
  done
  for name in "${!failed[@]}"; do
    printf '\nFAILED: %s\n' "$name"
    reasons "${failed[$name]}"
  done
  # Cargo separates the counts by semicolons, other parts by commas. A failed part may have printed no counts.
  grep -hE '^([0-9]+ passed|test result:)' "$said"/*.log | grep -oE '[0-9]+ (passed|failed|skipped|ignored)' | awk -v parts=${#failed[@]} '
    { count[$2] += $1 }
    END { printf "\n%d passed, %d failed, %d skipped\n", count["passed"], count["failed"] ? count["failed"] : parts, count["skipped"] + count["ignored"] }'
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
  rm -rf --one-file-system "$said"
} 2>/dev/null
trap end_parts EXIT
trap 'exit 130' INT TERM
