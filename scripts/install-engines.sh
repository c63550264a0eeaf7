#!/bin/sh
# Installs the real engines that live tests start, by apt, as root: scripts/install-engines.sh redis postgres
# Twice is as good as once. The packages' own services are never started and stay off after a reboot:
# every test starts a server of its own.
set -eu

usage() {
  echo "usage: $0 NAME…   (redis valkey postgres pgbouncer rabbitmq mariadb etcd zookeeper memcached nats, or all)" >&2
  exit 2
}

# The same packages as in src/testing/engines/available.ts; a test compares them.
packages_of() {
  case "$1" in
    redis) echo redis-server redis-sentinel ;;
    valkey) echo valkey-server ;;
    postgres) echo postgresql ;;
    pgbouncer) echo postgresql pgbouncer ;;
    rabbitmq) echo rabbitmq-server ;;
    mariadb) echo mariadb-server-core mariadb-client-core ;;
    etcd) echo etcd-server ;;
    zookeeper) echo zookeeper default-jre-headless ;;
    memcached) echo memcached ;;
    nats) echo nats-server ;;
    *) usage ;;
  esac
}

[ $# -gt 0 ] || usage
[ "$*" = all ] && set -- redis valkey postgres pgbouncer rabbitmq mariadb etcd zookeeper memcached nats

missing=''
needs_valkey=''
for name in "$@"; do
  packages=$(packages_of "$name") || usage
  for package in $packages; do
    case "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null || true)" in
      installed) continue ;;
    esac
    if [ "$package" != valkey-server ]; then
      missing="$missing $package"
    elif ! command -v valkey-server >/dev/null; then
      needs_valkey=yes
    fi
  done
done
[ -n "$missing$needs_valkey" ] || { echo 'engines: already installed'; exit 0; }

# Debian asks this file whether a package may start its service; 101 means no.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
  printf '#!/bin/sh\nexit 101\n' >"$policy"
  chmod +x "$policy"
  trap 'rm -f "$policy"' EXIT
fi

log=$(mktemp)
export DEBIAN_FRONTEND=noninteractive
# shellcheck disable=SC2086 # one word for each package
if [ -n "$missing" ] && ! { apt-get update -qq && apt-get install -y -qq --no-install-recommends $missing; } >"$log" 2>&1
then
  cat "$log" >&2
  exit 1
fi

# Debian 13 has Valkey. Where the system has none, conda-forge's build serves.
install_valkey() {
  apt-get update -qq && apt-get install -y -qq --no-install-recommends valkey-server && return
  command -v micromamba || { echo 'apt has no valkey-server: install micromamba and run this again'; return 1; }
  micromamba create -y -q -p /usr/local/lib/valkey --override-channels -c conda-forge valkey-server &&
    ln -sf /usr/local/lib/valkey/bin/valkey-server /usr/local/bin/valkey-server
}
if [ -n "$needs_valkey" ]; then
  install_valkey >"$log" 2>&1 || { cat "$log" >&2; exit 1; }
  missing="$missing valkey-server"
fi
rm -f "$log"

if [ -d /run/systemd/system ]; then
  for service in valkey-server redis-server redis-sentinel postgresql pgbouncer rabbitmq-server epmd.socket epmd \
    etcd zookeeper memcached nats-server; do
    systemctl disable --now --quiet "$service" 2>/dev/null || true
  done
fi
echo "engines: installed$missing"
