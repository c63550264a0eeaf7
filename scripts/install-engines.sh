#!/bin/sh
# Installs the real engines that live tests start, by apt, as root: scripts/install-engines.sh redis postgres
# Twice is as good as once. The packages' own services are never started and stay off after a reboot:
# every test starts a server of its own.
set -eu

usage() {
  echo "usage: $0 NAME…   (redis valkey postgres pgbouncer rabbitmq mariadb s3 etcd zookeeper memcached nats kafka, or all)" >&2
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
    s3) echo minio-server ;;
    etcd) echo etcd-server ;;
    zookeeper) echo zookeeper default-jre-headless ;;
    memcached) echo memcached ;;
    nats) echo nats-server ;;
    kafka) echo default-jre-headless maven ;;
    *) usage ;;
  esac
}

# Debian has no object store that obeys preconditions; conda-forge has MinIO.
install_minio() {
  command -v micromamba >/dev/null || { echo 's3 needs micromamba, or minio on the PATH' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/minio -c conda-forge 'minio-server>=2025.01.20'
  ln -sf /usr/local/lib/minio/bin/minio /usr/local/bin/minio
  echo 'engines: installed minio-server'
}

[ $# -gt 0 ] || usage
[ "$*" = all ] && set -- redis valkey postgres pgbouncer rabbitmq mariadb s3 etcd zookeeper memcached nats kafka

missing=''
needs_valkey=''
kafka_folder=/usr/local/lib/kafka
kafka_from_maven=''
for name in "$@"; do
  if [ "$name" = kafka ] && [ ! -d "$kafka_folder" ]; then kafka_from_maven=yes; fi
  packages=$(packages_of "$name") || usage
  for package in $packages; do
    case "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null || true)" in
      installed) continue ;;
    esac
    if [ "$package" = minio-server ]; then
      command -v minio >/dev/null || install_minio
    elif [ "$package" != valkey-server ]; then
      missing="$missing $package"
    elif ! command -v valkey-server >/dev/null; then
      needs_valkey=yes
    fi
  done
done
[ -n "$missing$needs_valkey$kafka_from_maven" ] || { echo 'engines: already installed'; exit 0; }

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

# Debian has no Kafka; Maven has its jars. The folder gets its name when it is whole.
if [ -n "$kafka_from_maven" ]; then
  mkdir -p "$kafka_folder.partial"
  cat >"$kafka_folder.partial/pom.xml" <<'POM'
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>local</groupId><artifactId>engine</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
POM
  mvn -q -B -f "$kafka_folder.partial/pom.xml" dependency:copy-dependencies -DincludeScope=runtime \
    -Dmdep.stripVersion -DoutputDirectory="$kafka_folder.partial" >"$log" 2>&1 || { cat "$log" >&2; exit 1; }
  mv "$kafka_folder.partial" "$kafka_folder"
  missing="$missing kafka"
fi
rm -f "$log"

if [ -d /run/systemd/system ]; then
  for service in valkey-server redis-server redis-sentinel postgresql pgbouncer rabbitmq-server epmd.socket epmd \
    etcd zookeeper memcached nats-server; do
    systemctl disable --now --quiet "$service" 2>/dev/null || true
  done
fi
echo "engines: installed$missing"
