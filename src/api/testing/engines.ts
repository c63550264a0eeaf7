/**
 * `holdfast/testing/engines`: real servers that tests can start, crash and fail over.
 */
export {
  type Availability,
  type EngineName,
  engineAvailable,
} from '../../testing/engines/availability.ts'
export { type Cutter, cutter, type Direction } from '../../testing/engines/cutter.ts'
export type { EngineServer } from '../../testing/engines/engine-server.ts'
export {
  type DescribeFunction,
  type EngineSuite,
  type EngineSuiteOptions,
  engineSuiteWith,
} from '../../testing/engines/engine-suite.ts'
export {
  type EtcdServerOptions,
  etcdCluster,
  etcdLeader,
  etcdServer,
} from '../../testing/engines/etcd-server.ts'
export {
  type KafkaServer,
  type KafkaServerOptions,
  kafkaCluster,
  kafkaServer,
} from '../../testing/engines/kafka/kafka-server.ts'
export type {
  KubernetesApi,
  KubernetesApplyOptions,
  KubernetesObject,
} from '../../testing/engines/kubernetes/kubernetes-api.ts'
export {
  type KubernetesServer,
  type KubernetesServerOptions,
  kubernetesServer,
} from '../../testing/engines/kubernetes/kubernetes-server.ts'
export {
  type MariadbServerOptions,
  mariadbServer,
} from '../../testing/engines/mariadb/mariadb-server.ts'
export {
  type MysqlProfile,
  type MysqlProfileName,
  type MysqlProfileOptions,
  mysqlProfile,
} from '../../testing/engines/mariadb/mysql-profile.ts'
export { type MysqlServerOptions, mysqlServer } from '../../testing/engines/mariadb/mysql-server.ts'
export {
  type MemcachedServerOptions,
  memcachedServer,
} from '../../testing/engines/memcached-server.ts'
export { natsCluster, natsServer } from '../../testing/engines/nats-server.ts'
export { opensearchServer } from '../../testing/engines/opensearch/opensearch-server.ts'
export { type PgbouncerOptions, pgbouncer } from '../../testing/engines/postgres/pgbouncer.ts'
export { type PostgresGroup, postgresGroup } from '../../testing/engines/postgres/postgres-group.ts'
export {
  type PostgresServerOptions,
  postgresServer,
} from '../../testing/engines/postgres/postgres-server.ts'
export {
  type OccupiedPool,
  type PostgresProfile,
  type PostgresProfiles,
  postgresProfile,
} from '../../testing/engines/postgres/profiles.ts'
export {
  type PostgresReplicated,
  type PostgresReplicatedOptions,
  postgresReplicated,
} from '../../testing/engines/postgres/replicated.ts'
export {
  type PrometheusSample,
  type PrometheusServer,
  type PrometheusServerOptions,
  prometheusServer,
} from '../../testing/engines/prometheus/prometheus-server.ts'
export {
  type RabbitmqServer,
  type RabbitmqServerOptions,
  rabbitmqServer,
} from '../../testing/engines/rabbitmq/rabbitmq-server.ts'
export {
  type RedisClusterGroup,
  type RedisClusterOptions,
  redisCluster,
} from '../../testing/engines/redis/redis-cluster.ts'
export {
  type RedisProfile,
  type RedisProfileOptions,
  type RedisProfiles,
  redisProfile,
} from '../../testing/engines/redis/redis-profile.ts'
export {
  type RedisSentinelGroup,
  type RedisSentinelOptions,
  redisSentinel,
} from '../../testing/engines/redis/redis-sentinel.ts'
export {
  type RedisServerOptions,
  redisServer,
  valkeyServer,
} from '../../testing/engines/redis/redis-server.ts'
export { s3Server } from '../../testing/engines/s3/s3-server.ts'
export {
  type SparkServer,
  type SparkServerOptions,
  sparkServer,
} from '../../testing/engines/spark/spark-server.ts'
export {
  type CertificateAuthority,
  certificateAuthority,
} from '../../testing/engines/tls/certificate-authority.ts'
export { keepEngineLogs } from '../../testing/engines/workspace.ts'
export { zipkinServer } from '../../testing/engines/zipkin/zipkin-server.ts'
export {
  type ZookeeperServerOptions,
  zookeeperEnsemble,
  zookeeperLeader,
  zookeeperServer,
} from '../../testing/engines/zookeeper-server.ts'
