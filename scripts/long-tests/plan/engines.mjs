/**
 * Which engines a release needs: those of CI, and each rarer one whose code has changed since the previous release.
 */
import { baseEngines, extraEngines } from '../../tests/ci-engines.mjs'

/** The folders of `src` and `tests` that work with each engine. */
const rarerEngines = {
  redis8: ['drivers/redis'],
  valkey: ['drivers/redis'],
  postgres18: ['drivers/postgres', 'features/sharding/pool', 'administration'],
  mysql9: ['drivers/mysql', 'drivers/mysql-family'],
  perconaToolkit: ['administration', 'features/table-changes'],
  etcd: ['drivers/etcd'],
  'etcd3.6': ['drivers/etcd'],
  kafka: ['drivers/kafka'],
  memcached: ['drivers/memcached'],
  nats: ['drivers/nats'],
  opensearch: ['drivers/opensearch'],
  opensearchSecurity: ['drivers/opensearch'],
  rabbitmq: ['drivers/rabbitmq'],
  rabbitmq4: ['drivers/rabbitmq'],
  s3: ['drivers/s3'],
  zookeeper: ['drivers/zookeeper'],
  redisson: ['drivers/redis'],
  curator: ['drivers/zookeeper'],
  etcdctl: ['drivers/etcd'],
  patroni: ['features/recovery/replication'],
  pgbackrest: ['features/recovery/backup'],
  litestream: ['features/recovery/backup', 'drivers/sqlite/backup'],
  prometheus: ['core/observability/metrics'],
  zipkin: ['core/observability/tracing', 'core/observability/open-telemetry'],
  spark: ['features/batch/spark', 'features/batch/spark-map-reduce', 'features/batch/sql-engines'],
  flink: ['features/windows'],
  kubernetes: ['features/workloads/workload/kubernetes', 'docs/cluster-runbook'],
  consul: ['features/services/discovery', 'docs/recipes'],
  eureka: ['features/services/discovery', 'docs/recipes'],
  dubbo: ['features/services/api-endpoints', 'docs/recipes'],
  rocketmq: ['features/messaging/outbox', 'docs/recipes'],
}

/** Some suites need both. */
const companions = { etcd: ['zookeeper'], zookeeper: ['etcd'], flink: ['kafka'] }

const commonEngines = [...baseEngines, ...extraEngines]
export const allEngines = [...commonEngines, ...Object.keys(rarerEngines)]

/** The rest of `src/core/ports`, such as the checks of arguments, is the same on CI's engines. */
const isPort = (path) =>
  /^src\/core\/ports\/.*(-store|registry|sql-database|transfer)\.ts$/.test(path)

/** A driver's code includes the shared code of drivers that it uses, and the ports that either imports. */
export function dueEngines(tree, graph, changedPaths) {
  const changed = changedPaths.filter((path) => !path.endsWith('.md'))
  function hasChanged(folder) {
    const isIn = (top) => (path) => path.startsWith(`${top}/${folder}/`)
    if (changed.some(isIn('src')) || changed.some(isIn('tests'))) return true
    if (!folder.startsWith('drivers/')) return false
    const own = [...tree.digests.keys()].filter(isIn('src'))
    const code = graph.reachedFrom(own, (path) => path.startsWith('src/drivers/shared/'))
    const ports = [...code].flatMap(graph.targetsOf).filter(isPort)
    return changed.some((path) => code.has(path) || ports.includes(path))
  }
  const due = Object.keys(rarerEngines).filter((engine) => rarerEngines[engine].some(hasChanged))
  return [...new Set([...commonEngines, ...due, ...due.flatMap((one) => companions[one] ?? [])])]
}

/** Whether a test is in the folder of a driver whose engine is not due. */
export function isOfOtherDriver(path, due) {
  const driver = /^tests\/drivers\/(\w+)\//.exec(path)?.[1]
  return Object.hasOwn(rarerEngines, driver) && !due.includes(driver)
}
