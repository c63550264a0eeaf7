/**
 * The live tests that CI has no time for. `npm run test:long` runs them. Name a new one `*.long.test.ts`.
 * What most users run stays in CI, if need be in a short version: the demo, the tutorial, jobs, workflows and their stores.
 */
const live = (pattern) => `${pattern}.live.test.ts`

const rarerEngines = [
  'src/drivers/{etcd,kafka,memcached,nats,opensearch,rabbitmq,s3,zookeeper}/**/*',
  'src/drivers/mysql-family/{conformance,replicas,sweeps}',
  'src/drivers/shared/{credentials,agreement/*}',
  'src/testing/engines/**/*',
  'tests/{logs/engines,tracing/shop,shop/etcd-and-zookeeper}',
]

const chaos = [
  'src/drivers/redis/{failover,cluster/cluster}',
  'src/drivers/{cluster/cluster,postgres/queue/growth}',
  'tests/{backup/sqlite,event-sourcing/event-sourcing}',
  'src/runtime/nodejs/sqlite/sql-engine',
  'tests/{cluster,guarantees,partitions,shards,windows,workloads}/*',
  'tests/{delivery/delivery,jobs/kills,logs/agent,gateway/rollout}',
  'tests/replicas/{failover,split-brain}',
  'tests/shop/{cluster,lifecycle,rolling-deploy,shards,supplier}',
]

const slow = [
  'src/cli/{main,up/supervisor,check/check,cluster/cluster}',
  'src/cli/simulate/{simulate,ledger,simulation-guide}',
  'src/drivers/{postgres,redis}/registry',
  'tests/package/{bundlers,pnpm,runtimes}',
  'tests/drivers/{postgres-hosted,redis-cluster,urls}',
  'tests/{event-sourcing/rebuild,limits/processes}',
  'tests/{metrics/profiling,resharding/sqlite}',
  'tests/{determinism,examples}/*',
  'tests/{delivery/logical-decoding,lab/lab}',
  'tests/shop/{http-contract,page}',
  'tests/console/{backups,cluster,console,dashboard,jobs,logs,operator,releases,workloads}',
]

export const longTests = ['**/*.long.test.ts', ...[...rarerEngines, ...chaos, ...slow].map(live)]
