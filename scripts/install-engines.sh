#!/bin/sh
# Installs the real engines that live tests start, by apt, as root: scripts/install-engines.sh redis postgres
# Twice is as good as once. The packages' own services are never started and stay off after a reboot:
# every test starts a server of its own.
set -eu

usage() {
  echo "usage: $0 NAME…   (redis redis8 valkey postgres postgres18 pgbouncer patroni pgbackrest litestream rabbitmq rabbitmq4 mariadb mysql mysql9 perconaToolkit s3 prometheus etcd etcd3.6 zookeeper memcached nats kafka opensearch opensearchSecurity zipkin spark flink kubernetes redisson curator etcdctl consul eureka dubbo rocketmq, or all)" >&2
  exit 2
}

# The same packages as in src/testing/engines/availability.ts; a test compares them.
packages_of() {
  case "$1" in
    redis) echo redis-server redis-sentinel ;;
    valkey) echo valkey-server ;;
    postgres) echo postgresql ;;
    postgres18) echo postgresql=18 ;;
    pgbouncer) echo postgresql pgbouncer ;;
    patroni) echo postgresql patroni python3-etcd etcd-server ;;
    pgbackrest) echo postgresql pgbackrest ;;
    litestream) echo litestream ;;
    rabbitmq) echo rabbitmq-server ;;
    rabbitmq4) echo rabbitmq-server=4 ;;
    mariadb) echo mariadb-server-core mariadb-client-core ;;
    redis8) echo redis-server=8 ;;
    mysql) echo mysql-server=8.4 ;;
    mysql9) echo mysql-server=9 ;;
    perconaToolkit) echo percona-toolkit ;;
    s3) echo minio-server ;;
    prometheus) echo prometheus ;;
    zipkin) echo openjdk=25 maven=3.10 ;;
    etcd) echo etcd-server ;;
    etcd3.6) echo etcd=3.6 ;;
    zookeeper) echo zookeeper openjdk=25 ;;
    memcached) echo memcached ;;
    nats) echo nats-server ;;
    kafka) echo openjdk=25 maven=3.10 ;;
    opensearch | opensearchSecurity | flink | eureka | rocketmq) echo openjdk=25 maven=3.10 ;;
    redisson) echo redis-server openjdk=25 maven=3.10 ;;
    curator) echo zookeeper openjdk=25 maven=3.10 ;;
    dubbo) echo openjdk=25 maven=3.10 protobuf-compiler libprotobuf-dev ;;
    consul) echo consul ;;
    etcdctl) echo etcd-server etcd-client ;;
    kubernetes) echo etcd-server kubernetes-server ;;
    spark) echo openjdk=25 python3-venv ;;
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

# Debian has no MySQL; conda-forge has. install_mysql VERSION
install_mysql() {
  [ ! -x "/usr/local/lib/mysql-$1/bin/mysqld" ] || return 0
  command -v micromamba >/dev/null || { echo 'MySQL needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p "/usr/local/lib/mysql-$1" --override-channels -c conda-forge \
    "mysql-server=$1" "mysql-client=$1"
  echo "engines: installed MySQL $1"
}

install_postgres18() {
  [ ! -x /usr/local/lib/postgresql-18/bin/postgres ] || return 0
  command -v micromamba >/dev/null || { echo 'Postgres 18 needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/postgresql-18 --override-channels -c conda-forge postgresql=18
  echo 'engines: installed Postgres 18'
}

# Debian and conda-forge have only etcd 3.4, so 3.6 is built from its Go module.
install_etcd36() {
  [ ! -x /usr/local/lib/etcd-3.6/etcd ] || return 0
  require_version Go 1.27 go version
  sources=$(mktemp -d)
  printf '%s\n' 'package main' 'import ("os"; "go.etcd.io/etcd/server/v3/etcdmain")' \
    'func main() { etcdmain.Main(os.Args) }' >"$sources/main.go"
  (cd "$sources" && go mod init etcd && go get go.etcd.io/etcd/server/v3/etcdmain@v3.6.18 &&
    CGO_ENABLED=0 go build -o /usr/local/lib/etcd-3.6/etcd .) || { rm -rf "$sources"; exit 1; }
  rm -rf "$sources"
  echo 'engines: installed etcd 3.6'
}

install_litestream() {
  [ ! -x /usr/local/lib/litestream/bin/litestream ] || return 0
  command -v micromamba >/dev/null || { echo 'Litestream needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/litestream --override-channels -c conda-forge 'litestream>=0.5'
  echo 'engines: installed Litestream'
}

install_rabbitmq4() {
  [ ! -x /usr/local/lib/rabbitmq-4/bin/rabbitmq-server ] || return 0
  command -v micromamba >/dev/null || { echo 'RabbitMQ 4 needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/rabbitmq-4 --override-channels -c conda-forge rabbitmq-server=4
  echo 'engines: installed RabbitMQ 4'
}

install_kubernetes() {
  [ ! -x /usr/local/lib/kubernetes/bin/kube-apiserver ] || return 0
  command -v micromamba >/dev/null || { echo 'Kubernetes needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/kubernetes --override-channels -c conda-forge 'kubernetes-server>=1.30'
  echo 'engines: installed Kubernetes'
}

install_consul() {
  [ ! -x /usr/local/lib/consul/bin/consul ] || return 0
  command -v micromamba >/dev/null || { echo 'Consul needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/consul --override-channels -c conda-forge consul
  echo 'engines: installed Consul'
}

install_redis8() {
  [ ! -x /usr/local/lib/redis-8/bin/redis-server ] || return 0
  command -v micromamba >/dev/null || { echo 'Redis 8 needs micromamba' >&2; exit 1; }
  micromamba create -y -q -p /usr/local/lib/redis-8 --override-channels -c conda-forge redis-server=8
  echo 'engines: installed Redis 8'
}

# Debian's Java and Maven are too old, so these must be on the PATH. require_version NAME LEAST COMMAND…
require_version() {
  tool=$1
  least=$2
  shift 2
  found=$("$@" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | head -1)
  dpkg --compare-versions "${found:-0}" ge "$least" ||
    { echo "$name needs $tool $least or newer on the PATH; found ${found:-none}" >&2; exit 1; }
}

[ $# -gt 0 ] || usage
[ "$*" = all ] && set -- redis redis8 valkey postgres postgres18 pgbouncer patroni pgbackrest litestream rabbitmq rabbitmq4 mariadb mysql mysql9 perconaToolkit s3 prometheus etcd etcd3.6 zookeeper memcached nats kafka opensearch opensearchSecurity zipkin spark flink kubernetes redisson curator etcdctl consul eureka dubbo rocketmq

missing=''
needs_valkey=''
as_jars=''
for name in "$@"; do
  case "$name" in
    kafka | opensearch | opensearchSecurity | zipkin | spark | flink | redisson | curator | eureka | dubbo | rocketmq) [ -d "/usr/local/lib/$name" ] || as_jars="$as_jars $name" ;;
  esac
  packages=$(packages_of "$name") || usage
  for package in $packages; do
    case "$package" in
      redis-server=8) install_redis8; continue ;;
      rabbitmq-server=4) install_rabbitmq4; continue ;;
      kubernetes-server) install_kubernetes; continue ;;
      openjdk=*) require_version Java "${package#*=}" javac -version; continue ;;
      maven=*) require_version Maven "${package#*=}" mvn -B -v; continue ;;
      consul) install_consul; continue ;;
      litestream) install_litestream; continue ;;
      etcd=3.6) install_etcd36; continue ;;
      postgresql=18) install_postgres18; continue ;;
      mysql-server=*) install_mysql "${package#*=}"; continue ;;
    esac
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
[ -n "$missing$needs_valkey$as_jars" ] || { echo 'engines: already installed'; exit 0; }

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

# fetch_jars FOLDER GROUP:ARTIFACT:VERSION…
fetch_jars() {
  folder=$1
  shift
  mkdir -p "$folder"
  {
    echo '<project><modelVersion>4.0.0</modelVersion><packaging>pom</packaging>'
    echo '<groupId>local</groupId><artifactId>engine</artifactId><version>1</version><dependencies>'
    printf '%s\n' "$@" | sed -E \
      's|(.*):(.*):(.*)|<dependency><groupId>\1</groupId><artifactId>\2</artifactId><version>\3</version></dependency>|'
    echo '</dependencies></project>'
  } >"$folder/pom.xml"
  mvn -q -B -f "$folder/pom.xml" dependency:copy-dependencies -DincludeScope=runtime \
    -Dmdep.stripVersion -DoutputDirectory="$folder"
}

fetch_kafka() {
  fetch_jars "$1" org.apache.kafka:kafka_2.13:4.4.0 org.slf4j:slf4j-api:2.0.20 org.slf4j:slf4j-simple:2.0.20 &&
    # For the group tool, which needs none of this jar's further dependencies.
    mvn -q -B dependency:copy -Dartifact=org.apache.kafka:kafka-tools:4.4.0 -Dmdep.stripVersion -DoutputDirectory="$1"
}

# The jars have no program that starts a node, so a small one is compiled. fetch_opensearch FOLDER [VERSION]
fetch_opensearch() {
  version=${2:-3.9.0}
  fetch_jars "$1" "org.opensearch:opensearch:$version" "org.opensearch.plugin:transport-netty4-client:$version" \
    "org.opensearch.plugin:analysis-common:$version" \
    org.apache.logging.log4j:log4j-api:2.26.1 org.apache.logging.log4j:log4j-core:2.26.1 &&
    javac -nowarn -proc:none -cp "$1/*" -d "$1" "$(dirname "$0")/OpenSearchNode.java"
}

# The newest node whose security plugin Maven has, with that in its folder "security". Maven leaves markers in its working directory.
fetch_opensearchSecurity() {
  fetch_opensearch "$1" 3.4.0 && (
    cd "$1" && mvn -q -B dependency:unpack -DoutputDirectory="$1/security" \
      -Dartifact=org.opensearch.plugin:opensearch-security:3.4.0.0:zip &&
      # The plugin expects this from the distribution.
      mvn -q -B dependency:copy -DoutputDirectory="$1/security" -Dartifact=org.apache.commons:commons-collections4:4.6.0
  )
}

# Maven has no distribution of Flink, so a small program runs SQL on an embedded cluster. The connector is built for 2.3.
fetch_flink() {
  fetch_jars "$1" org.apache.flink:flink-clients:2.3.0 org.apache.flink:flink-table-api-java:2.3.0 \
    org.apache.flink:flink-table-planner-loader:2.3.0 org.apache.flink:flink-table-runtime:2.3.0 \
    org.apache.flink:flink-connector-base:2.3.0 org.apache.flink:flink-connector-files:2.3.0 \
    org.apache.flink:flink-json:2.3.0 org.apache.flink:flink-sql-connector-kafka:5.1.0-2.3 &&
    javac -nowarn -proc:none -cp "$1/*" -d "$1" "$(dirname "$0")/FlinkSql.java"
}

# The Java libraries whose locks Holdfast shares.
fetch_redisson() {
  fetch_jars "$1" org.redisson:redisson:4.9.0
}

fetch_curator() {
  fetch_jars "$1" org.apache.curator:curator-recipes:5.9.0
}

# The servers of the manual's recipes. Their tests compile the programs that start them.
fetch_eureka() {
  # Maven would take older versions of the first two from nearer dependencies.
  fetch_jars "$1" org.springframework:spring-context:7.1.1 jakarta.servlet:jakarta.servlet-api:6.1.0 \
    org.slf4j:slf4j-api:2.0.20 org.springframework.cloud:spring-cloud-starter-netflix-eureka-server:5.1.1
}

fetch_dubbo() {
  fetch_jars "$1" org.apache.dubbo:dubbo:3.3.8 com.google.protobuf:protobuf-java:3.25.5 \
    com.google.protobuf:protobuf-java-util:3.25.5
}

fetch_rocketmq() {
  fetch_jars "$1" org.apache.rocketmq:rocketmq-proxy:5.5.1 org.apache.rocketmq:rocketmq-namesrv:5.5.1
}

fetch_zipkin() {
  mvn -q -B dependency:copy -Dartifact=io.zipkin:zipkin-server:3.6.1:jar:slim \
    -Dmdep.stripVersion -DoutputDirectory="$1"
}

# Apache's package on PyPI holds the whole of Spark. Its Python part is not used.
fetch_spark() {
  python3 -m venv "$1.venv" &&
    "$1.venv/bin/pip" install -q --no-deps --target "$1.venv/packages" pyspark==4.3.0 &&
    mv "$1.venv/packages/pyspark" "$1" &&
    rm -rf "$1.venv"
}

# Debian has no Kafka, OpenSearch, Zipkin, Spark or Flink; Maven and PyPI have their jars. A folder gets its name when it is whole.
for name in $as_jars; do
  "fetch_$name" "/usr/local/lib/$name.partial" >"$log" 2>&1 || { cat "$log" >&2; exit 1; }
  mv "/usr/local/lib/$name.partial" "/usr/local/lib/$name"
  missing="$missing $name"
done
rm -f "$log"

if [ -d /run/systemd/system ]; then
  for service in valkey-server redis-server redis-sentinel postgresql pgbouncer patroni rabbitmq-server epmd.socket epmd \
    etcd zookeeper memcached nats-server prometheus; do
    systemctl disable --now --quiet "$service" 2>/dev/null || true
  done
fi
echo "engines: installed$missing"
