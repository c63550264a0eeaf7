# The engines of the live tests, for people who would rather not install them: docker compose up --detach redis
# Then name what runs: HOLDFAST_TEST_REDIS=redis://127.0.0.1:6379 npm run test:live
# Suites that kill their servers are skipped then; they need installed engines: scripts/install-engines.sh
services:
  redis: # HOLDFAST_TEST_REDIS=redis://127.0.0.1:6379
    image: redis:7
    command: redis-server --appendonly yes
    ports: ["127.0.0.1:6379:6379"]
  valkey: # HOLDFAST_TEST_VALKEY=redis://127.0.0.1:6380
    image: valkey/valkey:9
    command: valkey-server --appendonly yes
    ports: ["127.0.0.1:6380:6379"]
  postgres: # HOLDFAST_TEST_POSTGRES=postgres://postgres@127.0.0.1:5432/postgres
    image: postgres:17
    command: postgres -c max_prepared_transactions=64 -c wal_level=logical
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    ports: ["127.0.0.1:5432:5432"]
  rabbitmq: # HOLDFAST_TEST_RABBITMQ=amqp://guest:guest@127.0.0.1:5672
    image: rabbitmq:4
    ports: ["127.0.0.1:5672:5672"]
  mariadb: # HOLDFAST_TEST_MARIADB=mysql://root@127.0.0.1:3306/test
    image: mariadb:11
    environment: { MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: "1", MARIADB_DATABASE: test }
    ports: ["127.0.0.1:3306:3306"]
  mysql: # HOLDFAST_TEST_MYSQL=mysql://root@127.0.0.1:3307/test
    image: mysql:8.4
    environment: { MYSQL_ALLOW_EMPTY_PASSWORD: "1", MYSQL_DATABASE: test }
    ports: ["127.0.0.1:3307:3306"]
  mysql9: # HOLDFAST_TEST_MYSQL9=mysql://root@127.0.0.1:3308/test
    image: mysql:9
    environment: { MYSQL_ALLOW_EMPTY_PASSWORD: "1", MYSQL_DATABASE: test }
    ports: ["127.0.0.1:3308:3306"]
  etcd: # HOLDFAST_TEST_ETCD3_6=http://127.0.0.1:2379, and HOLDFAST_TEST_ETCD for the suites of any version
    image: quay.io/coreos/etcd:v3.6.4
    command: >-
      etcd --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://127.0.0.1:2379
      --heartbeat-interval=50 --election-timeout=500 --auto-compaction-retention=1h
    ports: ["127.0.0.1:2379:2379"]
  zookeeper: # HOLDFAST_TEST_ZOOKEEPER=zookeeper://127.0.0.1:2181
    image: zookeeper:3.9
    ports: ["127.0.0.1:2181:2181"]
  memcached: # HOLDFAST_TEST_MEMCACHED=memcached://127.0.0.1:11211
    image: memcached:1
    ports: ["127.0.0.1:11211:11211"]
  nats: # HOLDFAST_TEST_NATS=nats://127.0.0.1:4222
    image: nats:2
    command: -js
    ports: ["127.0.0.1:4222:4222"]
  kafka: # HOLDFAST_TEST_KAFKA=kafka://127.0.0.1:9092
    image: apache/kafka:4.1.0
    environment: # one setting here replaces all that the image brings
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS: 250
    ports: ["127.0.0.1:9092:9092"]
