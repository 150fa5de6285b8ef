# Sourced by scripts/test: its parts. Each has a function `run_NAME`, and a line
#
#   part NAME default|--all DESCRIPTION PREREQUISITE...
#
# A part that uses the built program names `ottla` first. Parts start in the order of this file, so long ones come first.
# shellcheck shell=bash disable=SC2046,SC2064,SC2154

ottla=$PWD/target/tested/ottla
# What most scripts in compat/ need.
compat=(ottla kafka python3 kcat)

# short WORDS...: prints these options, but nothing with --all.
short() { [[ -n $all ]] || printf '%s\n' "$@"; }
# count SHORT LONG: prints the first number, or the second one with --all.
count() { if [[ -z $all ]]; then echo "$1"; else echo "$2"; fi; }
# compat SCRIPT OPTION...
compat() { "compat/$1" --ottla "$ottla" "${@:2}"; }
mapfile -t clients < <(short --client={kcat,confluent-kafka-python,java,franz-go,kafkajs})

# Builds the test of this name, and prints its path.
build_with_feature() {
  cargo test --features "ottla/$1" --test "$1" --no-run --message-format json-render-diagnostics |
    sed -n 's/.*"kind":\["test"\].*"executable":"\([^"]*\)".*/\1/p'
}

download_for() {
  local name wanted=
  for name; do wanted+=" ${needs[$name]}"; done
  [[ " $* " != *" clients "* ]] || compat/run --setup-only "${clients[@]}" >/dev/null
  [[ " $* " != *" faults "* ]] || compat/run --setup-only --client={confluent-kafka-python,java,franz-go} >/dev/null
  [[ " $* " != *" registry "* ]] || compat/registry/run setup >/dev/null
  [[ $wanted == *kafka* ]] || return 0
  compat/run --setup-only --client={confluent-kafka-python,java} >/dev/null
  compat/kafka fetch ${all:+apps} >/dev/null
  [[ " $* " != *" tiered"* ]] || compat/kafka tier-plugin >/dev/null
  [[ -z $all ]] || KAFKA_VERSION=4.4.0 compat/kafka fetch >/dev/null
}

part rust default "cargo test"
# Most tests wait more than they compute.
run_rust() { RUST_TEST_THREADS=$((2 * $(nproc))) cargo test --no-fail-fast; }

part without-s3 --all "the refusal of S3 in a build without that feature"
run_without_s3() { cargo test -p ottla-tier --lib settings::; }

part lints default "rustfmt and clippy" cargo-fmt cargo-clippy
run_lints() {
  cargo fmt --all --check
  # With a directory of its own, clippy does not hold up `cargo test`. Optimized macros and C code would not pay off.
  clippy() { nice cargo clippy --target-dir target/lints --config 'profile.dev.package."*".opt-level=0' "$@" -- -D warnings; }
  clippy --workspace --all-targets
  # Each of these checks all crates once more.
  [[ -z $all ]] || clippy -p ottla --no-default-features
  [[ -z $all ]] || clippy -p ottla --features simulation --test simulation
  [[ -z $all ]] || clippy -p ottla --features schedules --test schedules
  echo "1 passed"
}

part simulation default "simulated clusters with crashes and power failures"
run_simulation() {
  nice "$simulation" --scenarios ${all:+--seeds 10}
  nice "$simulation" $(short --seeds 4)
  nice "$simulation" --quorum $(short --from 3 --seeds 1)
  nice "$simulation" --flips $(short --seeds 4)
  nice "$simulation" --tiered --seeds "$(count 3 500)"
  [[ -z $all ]] || nice "$simulation" --break-rules
  [[ -z $all ]] || nice "$simulation" --quorum --break-rules
  [[ -z $all ]] || nice "$simulation" --tiered --break-rules
}

part hot-path default "instruction counts of produce and fetch" valgrind
run_hot_path() { nice bench/hot-path/check; }

part deny default "licenses and sources of dependencies" cargo-deny
# Advisories need a database from the internet. The nightly workflow checks them.
run_deny() { cargo deny --workspace --all-features --log-level error check bans licenses sources && echo "1 passed"; }

part checker default "the checker of exactly-once histories" python3
run_checker() { python3 -m unittest discover -s compat/scenarios && echo "1 passed"; }

part schedules --all "random thread schedules"
run_schedules() {
  nice "$schedules" $(short --seeds 300)
  # These models must notice if their rule is switched off.
  local pair
  for pair in reassignments:CommitUnflushed failed-flushes:FailBeforeNextFlush namesakes:KeepFolderName \
    failed-targets:CheckMoveTarget wake-ups:WakeAfter{Creation,Append,Commit,Deletion,Metadata} \
    wake-ups:NoticeClosedReplicas; do
    if OTTLA_WITHOUT=${pair#*:} nice "$schedules" --model "${pair%:*}" --seeds 300 >/dev/null 2>&1; then
      echo "without ${pair#*:}: NOT noticed"
      return 1
    fi
  done
}

part workflows --all "the GitHub workflows" go
run_workflows() { scripts/check-workflows; }

part clusters default "clusters of Ottla's and Kafka's nodes" "${compat[@]}"
run_clusters() { compat clusters $(short --scenario leading-fixed); }

part tools default "the same command lines for Kafka's tools and ours" "${compat[@]}"
run_tools() { compat tools/run; }

part folders default "data directories from Kafka to Ottla and back" "${compat[@]}"
run_folders() { compat folders $(short --scenario from-kafka --scenario transactions); }

part interrupted --all "Kafka and Ottla killed between changes of the same files" "${compat[@]}"
run_interrupted() {
  compat interrupted --turns "$(count 6 200)"
  [[ -z $all ]] || compat interrupted --scenario replica --turns 100
}

part failed-disks default "failed disks under Kafka's controller" "${compat[@]}"
run_failed_disks() { compat failed-disks $(short --scenario fails-at-start); }

part clients default "real clients on one broker" ottla python3 kcat javac mvn go npm ${all:+cmake}
run_clients() {
  local folder port
  folder=$(mktemp -d)
  port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
  "$ottla" --override "listeners=PLAINTEXT://127.0.0.1:$port" --override "log.dirs=$folder/data" >"$folder/log" 2>&1 &
  trap "kill $! 2>/dev/null || true; wait $! 2>/dev/null || true; rm -rf '$folder'" EXIT
  "$ottla" features --bootstrap-server "127.0.0.1:$port" describe >/dev/null # waits until the broker serves
  compat/run --bootstrap "127.0.0.1:$port" --timeout 120 --at-once 5 "${clients[@]}" ||
    { tail -20 "$folder/log" && return 1; }
}

part kafka-tests --all "Apache Kafka's own integration tests" "${compat[@]}"
run_kafka_tests() {
  compat kafka-tests/run $(short kafka.server.{ConsumerGroupHeartbeat,OffsetFetch,ShareGroupDescribe}RequestTest)
}

part groups default "consumer groups with tools, Connect, Streams and a killed broker" "${compat[@]}"
run_groups() { compat groups $(short --short); }

part secure default "real clients with TLS and logins" "${compat[@]}" openssl
run_secure() { compat secure $(short --client kcat --client java --scenario stores --scenario logins); }

part replicas default "replicas that die in turn under load" "${compat[@]}"
run_replicas() { compat replicas --scenario own; }

part tiered-mixed default "one tier shared by a broker of Kafka and one of ours" "${compat[@]}"
run_tiered_mixed() { compat tiered/run mixed; }

part tiered-s3 default "tiered storage while brokers and the S3 server die" "${compat[@]}" seaweedfs
run_tiered_s3() { compat tiered/run s3; }

part tiered default "the scenarios of Kafka's tests of tiered storage" "${compat[@]}"
run_tiered() {
  compat tiered/run scenarios
  [[ -z $all ]] || compat tiered/run scenarios --against-kafka
}

part registry default "Confluent's serializers, and Avro's verdicts in Java" ottla python3 javac mvn go npm
run_registry() {
  compat registry/run serializers
  compat registry/run avro-pairs
}

part exactly-once default "transactions while brokers and clients die" "${compat[@]}"
run_exactly_once() { compat exactly-once $(short --seconds 20); }

part share-groups default "a share group while brokers and consumers die" "${compat[@]}"
run_share_groups() { compat queues $(short --faults 3); }

part faults default "real clients under the test controls and chaos" ottla python3 javac mvn go
run_faults() { compat faults --seeds "$(count 1 10)"; }

part quorum default "controllers that die in turn, one of them Kafka's" "${compat[@]}"
run_quorum() { compat quorum --controllers oko --faults "$(count 4 200)"; }

part packages default "the packages, as users install them, and the recipes for tests" \
  ottla python3 javac mvn npm kcat curl ${all:+dpkg-deb}
run_packages() { packages/test $(short --quick) "$ottla"; }

part documents default "the commands in the documents" ottla python3 kcat openssl dpkg-deb
run_documents() { compat documents; }

part image default "the container image, as test modules and compose files start it" \
  ottla python3 kcat openssl ip bash-static busybox user-namespaces
run_image() { scripts/test-image --ottla "$ottla" $(short --quick); }

part cluster-clients default "real clients on three brokers" "${compat[@]}" ${all:+go npm cmake}
run_cluster_clients() {
  compat run --cluster ottla --timeout 120 \
    $(short --client confluent-kafka-python --case={acks-all,group-consumer,txn-offsets})
}

part portable-io default "recorded exchanges without the system calls of Linux" ottla
run_portable_io() { OTTLA=$ottla OTTLA_PORTABLE_IO=1 cargo test --test exchanges; }

part telemetry default "metrics that clients push" "${compat[@]}"
run_telemetry() { compat telemetry; }

part page default "the web page in a browser" ottla python3 kcat chromium
run_page() { compat page; }

part namespaces default "Rust tests that need a network or a disk of their own" ottla ip user-namespaces
run_namespaces() {
  unshare --map-root-user --net sh -ec 'ip link set lo up; ip address add 192.0.2.2/24 dev lo
    cargo test --offline --test program -- --ignored addresses:: monitoring::'
  cargo test --offline --test attack -- --ignored shortages::
}

part disk --all "the tests of the log on a real file system" ottla ext4-or-xfs
run_disk() { TMPDIR=$PWD/target/tmp cargo test --lib log:: -- --include-ignored; }

part observer --all "Rust tests that follow Kafka's controllers" ottla kafka
run_observer() { cargo test --test program observer:: -- --ignored --test-threads 1; }

part release --all "static builds for x86-64 and ARM, and the systemd service" \
  ottla python3 javac mvn npm kcat curl aarch64-linux-gnu-gcc qemu-aarch64-static root
run_release() {
  CARGO_PROFILE_DIST_LTO=off CARGO_PROFILE_DIST_CODEGEN_UNITS=16 nice scripts/release
  packages/test target/{x86_64,aarch64}-unknown-linux-gnu/dist/ottla
  packages/test-service "$ottla"
}

part testcontainers --all "the container image, as Testcontainers starts it" ottla python3 javac mvn go npm ip root
run_testcontainers() { compat testcontainers/run; }

part kerberos --all "logins by Kerberos" "${compat[@]}" cargo-clippy krb5-config libclang root
run_kerberos() {
  local ottla=$PWD/target/gssapi/debug/ottla
  cargo clippy -p ottla --features gssapi --target-dir target/lints -- -D warnings
  cargo build -p ottla --features gssapi --target-dir target/gssapi
  compat kerberos
  compat kafka-tests/run --gssapi
}

part kernel-tls --all "TLS by the kernel, in a virtual machine" "${compat[@]}" openssl root
run_kernel_tls() { compat kernel-tls; }

part kafka-exchanges --all "recorded exchanges against Kafka 4.3 and 4.4 themselves" ottla kafka
run_kafka_exchanges() {
  local old new properties address
  old=$(mktemp -d) new=$(mktemp -d)
  trap "compat/kafka broker stop '$old' || true; compat/kafka broker stop '$new'" EXIT
  address=$(compat/kafka broker start "$old" --port 19092)
  OTTLA=$ottla BOOTSTRAP_SERVERS=$address cargo test --test exchanges
  mapfile -t properties < <(grep -v '^#' protocol-tests/kafka-4.4/server.properties)
  address=$(KAFKA_VERSION=4.4.0 FORMAT_OPTS="--release-version 4.4-IV0" \
    compat/kafka broker start "$new" --port 19192 "${properties[@]}")
  KAFKA_4_4_SERVERS=$address cargo test --test exchanges kafka_4_4
}

part records --all "the same metadata records as Kafka writes" "${compat[@]}"
run_records() { compat/records/run "$ottla"; }

part older-kafka --all "clusters with Kafka 3.9 to 4.2" "${compat[@]}"
run_older_kafka() {
  local release
  for release in 3.9.1 4.0.0 4.1.1 4.2.1; do compat clusters --kafka $release --scenario={joining,leading}; done
  compat quorum --controllers oko --static --kafka 3.9.1 --faults 20
}

part newer-kafka --all "clusters and data directories of Kafka 4.4" "${compat[@]}"
run_newer_kafka() {
  compat clusters --kafka 4.4.0
  compat folders --kafka 4.4.0
}

part isolation --all "brokers that cannot reach the controller for a minute" "${compat[@]}"
run_isolation() { compat clusters --scenario={own,joining} --cut-for 60; }

part mixed-replicas --all "replication between Kafka's brokers and ours" "${compat[@]}"
run_mixed_replicas() {
  compat/under-controller "$ottla"
  compat replicas --scenario joining
  compat replicas --scenario leading --rounds 3
  compat clusters --replicas
}

part mixed-clients --all "transactions and share groups with Kafka's brokers" "${compat[@]}"
run_mixed_clients() {
  local scenario
  for scenario in joining leading shared-epochs; do compat exactly-once --scenario $scenario; done
  for scenario in joining leading; do compat queues --scenario $scenario; done
}

part reassignments --all "partitions that move between brokers" "${compat[@]}"
run_reassignments() { compat moves; }

part replace --all "a Kafka cluster replaced while it is in use" "${compat[@]}"
run_replace() {
  compat quorum --controllers kkk --faults 0 --replace
  compat replace
}
