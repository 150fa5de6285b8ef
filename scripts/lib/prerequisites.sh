# Sourced by scripts/test: finds out what a part lacks, and installs it if this user can.
# shellcheck shell=bash

tools=${XDG_CACHE_HOME:-$HOME/.cache}/ottla-tools
PATH=$PATH:/usr/sbin:/sbin:$tools/bin:$tools-seaweedfs/bin

# The Debian package of each prerequisite that has one. A name that `is_present` does not know is a program.
declare -A debian_package=(
  [aarch64-linux-gnu-gcc]=crossbuild-essential-arm64 [bash-static]=bash-static [busybox]=busybox-static
  [chromium]=chromium [cmake]=cmake [go]=golang-go [ip]=iproute2 [javac]=default-jdk-headless [kcat]=kcat
  [krb5-config]=libkrb5-dev [libclang]=libclang-dev [mvn]=maven [npm]=npm [openssl]=openssl [python3]=python3-venv
  [curl]=curl [qemu-aarch64-static]=qemu-user-static [valgrind]=valgrind
)

is_present() {
  case $1 in
    root) ((EUID == 0)) ;;
    user-namespaces) unshare --map-root-user --net --mount true ;;
    ext4-or-xfs) [[ $(df --output=fstype . | tail -1) =~ ^(ext4|xfs|f2fs)$ ]] ;;
    python3) python3 -c 'import ensurepip' ;;
    libclang) compgen -G '/usr/lib/llvm-*/lib/libclang.so' ;;
    seaweedfs) command -v weed ;;
    cargo-*) cargo "${1#cargo-}" --version ;;
    *) command -v "$1" ;;
  esac >/dev/null 2>&1
}

install_prerequisite() {
  if [[ $1 == cargo-deny ]]; then
    # Compiling it takes minutes, so a ready build is preferred.
    if is_present micromamba && micromamba create -qy -p "$tools" -c conda-forge cargo-deny; then return; fi
    cargo install --quiet --locked --debug --root "$tools" cargo-deny@0.19.0
  elif [[ $1 == seaweedfs ]]; then
    is_present micromamba && micromamba create -qy -p "$tools-seaweedfs" -c conda-forge seaweedfs=4.18
  elif [[ -v debian_package[$1] ]] && is_present root && is_present apt-get; then
    [[ -v apt_is_updated ]] || apt-get -qq update
    apt_is_updated=yes
    DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends "${debian_package[$1]}" >/dev/null
  fi
}

# find_missing NAME...: sets `missing` to a list of those that are absent and cannot be installed.
find_missing() {
  local name
  missing=
  for name; do
    is_present "$name" && continue
    install_prerequisite "$name" && is_present "$name" && continue
    missing+="${missing:+, }$name${debian_package[$name]:+ (Debian package ${debian_package[$name]})}"
  done
}
