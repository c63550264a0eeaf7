/**
 * `holdfast/testing/engines`: real servers that tests can start, crash and fail over.
 */
export {
  type Availability,
  type EngineName,
  engineAvailable,
} from './availability.ts'
export { type Cutter, cutter, type Direction } from './cutter.ts'
export type { EngineServer } from './engine-server.ts'
export {
  type DescribeFunction,
  type EngineSuite,
  type EngineSuiteOptions,
  engineSuiteWith,
} from './engine-suite.ts'
export { type EtcdServerOptions, etcdCluster, etcdLeader, etcdServer } from './etcd-server.ts'
export {
  type KafkaServer,
  type KafkaServerOptions,
  kafkaCluster,
  kafkaServer,
} from './kafka/kafka-server.ts'
export type {
  KubernetesApi,
  KubernetesApplyOptions,
  KubernetesObject,
} from './kubernetes/kubernetes-api.ts'
export {
  type KubernetesServer,
  type KubernetesServerOptions,
  kubernetesServer,
} from './kubernetes/kubernetes-server.ts'
export { type MariadbServerOptions, mariadbServer } from './mariadb/mariadb-server.ts'
export {
  type MysqlProfile,
  type MysqlProfileName,
  type MysqlProfileOptions,
  mysqlProfile,
} from './mariadb/mysql-profile.ts'
export { type MysqlServerOptions, mysqlServer } from './mariadb/mysql-server.ts'
export { type MemcachedServerOptions, memcachedServer } from './memcached-server.ts'
export { natsCluster, natsServer } from './nats-server.ts'
export { opensearchServer } from './opensearch/opensearch-server.ts'
export { type PgbouncerOptions, pgbouncer } from './postgres/pgbouncer.ts'
export { type PostgresGroup, postgresGroup } from './postgres/postgres-group.ts'
export { type PostgresServerOptions, postgresServer } from './postgres/postgres-server.ts'
export {
  type OccupiedPool,
  type PostgresProfile,
  type PostgresProfiles,
  postgresProfile,
} from './postgres/profiles.ts'
export {
  type PostgresReplicated,
  type PostgresReplicatedOptions,
  postgresReplicated,
} from './postgres/replicated.ts'
export {
  type PrometheusSample,
  type PrometheusServer,
  type PrometheusServerOptions,
  prometheusServer,
} from './prometheus/prometheus-server.ts'
export {
  type RabbitmqServer,
  type RabbitmqServerOptions,
  rabbitmqServer,
} from './rabbitmq/rabbitmq-server.ts'
export {
  type RedisClusterGroup,
  type RedisClusterOptions,
  redisCluster,
} from './redis/redis-cluster.ts'
export {
  type RedisProfile,
  type RedisProfileOptions,
  type RedisProfiles,
  redisProfile,
} from './redis/redis-profile.ts'
export {
  type RedisSentinelGroup,
  type RedisSentinelOptions,
  redisSentinel,
} from './redis/redis-sentinel.ts'
export { type RedisServerOptions, redisServer, valkeyServer } from './redis/redis-server.ts'
export { s3Server } from './s3/s3-server.ts'
export { type SparkServer, type SparkServerOptions, sparkServer } from './spark/spark-server.ts'
export { type CertificateAuthority, certificateAuthority } from './tls/certificate-authority.ts'
export { keepEngineLogs } from './workspace.ts'
export { zipkinServer } from './zipkin/zipkin-server.ts'
export {
  type ZookeeperServerOptions,
  zookeeperEnsemble,
  zookeeperLeader,
  zookeeperServer,
} from './zookeeper-server.ts'
