/**
 * The trials that mutants are put before: shipped scenarios, as they are, named by their test. A
 * scenario must find a mutant by a judge, at a seed. The simulator itself is the ground on which
 * scenarios stand; its own tests judge it, and there a failed expectation is the finding. Bugs that no
 * scenario reaches within its seeds are left to unit tests, such as `catalog` and `keys`, and shown as such.
 */
const scenario = (file, name) => ({ kind: 'scenario', file, name })
const test = (file, name) => ({ kind: 'test', file, name })

export const trials = {
  lease: scenario('src/testing/scenarios/lease/lease.sim.test.ts', 'no old token is accepted'),
  eviction: scenario('src/testing/scenarios/lease/lease.sim.test.ts', 'an evicted holder is told'),
  decision: scenario(
    'src/testing/scenarios/decision/decision.sim.test.ts',
    'one outcome, no state lost',
  ),
  position: scenario('src/testing/scenarios/checkpoint/checkpoint.sim.test.ts', 'never skipped'),
  lock: scenario('src/testing/scenarios/lock/lock.sim.test.ts', 'no overlap, no money lost'),
  sharing: scenario('src/testing/scenarios/lock/sharing.sim.test.ts', 'never more holders'),
  leading: scenario('src/coordination/election/election.test.ts', 'under faults nobody leads'),
  node: scenario('src/testing/scenarios/node/node.sim.test.ts', 'nodes that come and go'),
  queue: scenario('src/testing/scenarios/queue/queue.sim.test.ts', 'no loss, no phantom'),
  composed: scenario('src/testing/scenarios/queue/composed.sim.test.ts', 'a broker without ids'),
  outbox: scenario('src/testing/scenarios/outbox/outbox.sim.test.ts', 'each committed message'),
  halfMessage: scenario(
    'src/testing/scenarios/transactional-message/transactional-message.sim.test.ts',
    'a message is seen if and only if',
  ),
  webhook: scenario('src/testing/scenarios/webhook/webhook.sim.test.ts', 'each webhook reaches'),
  topic: scenario('src/testing/scenarios/topic/topic.sim.test.ts', 'nothing lost, nothing passed'),
  rates: test('src/drivers/sqlite/rates/rates.test.ts', ''),
  logs: test('src/drivers/sqlite/driver.test.ts', 'SQLite in virtual time'),
  leases: scenario('src/drivers/sqlite/leases/leases.test.ts', 'LK-2'),
  line: test('src/drivers/shared/agreement/lease-order.test.ts', ''),
  queues: test('src/drivers/sqlite/queues/queues.test.ts', ''),
  sqlite: test('src/drivers/sqlite/driver.test.ts', 'in virtual time'),
  file: scenario('src/testing/scenarios/sqlite/sqlite.sim.test.ts', 'money moves once'),
  clusterState: test('src/drivers/cluster/state-machine/state-machine.test.ts', ''),
  cluster: scenario('src/testing/scenarios/cluster/cluster.sim.test.ts', 'all judges are content'),
  saga: scenario('src/testing/scenarios/saga/saga.sim.test.ts', 'money is conserved'),
  idempotency: scenario(
    'src/testing/scenarios/idempotency/idempotency.sim.test.ts',
    'one answer and one effect',
  ),
  commit: scenario('src/testing/scenarios/commit/commit.sim.test.ts', 'money is conserved'),
  commitMatrix: test('src/testing/scenarios/commit/crash-matrix.sim.test.ts', 'TC-2'),
  ids: scenario('src/testing/scenarios/ids/ids.sim.test.ts', 'no id comes twice'),
  badDay: scenario('src/testing/scenarios/rpc/rpc.sim.test.ts', 'nothing reported not-applied'),
  rollingRestart: scenario(
    'src/testing/scenarios/rpc/rpc.sim.test.ts',
    'no call fails, without retries',
  ),
  discovery: scenario('src/testing/scenarios/discovery/discovery.sim.test.ts', 'lists stay sane'),
  brownOut: scenario(
    'src/testing/scenarios/resilience/brown-out.sim.test.ts',
    'a shared budget bounds',
  ),
  sharedLimit: scenario(
    'src/testing/scenarios/resilience/shared-limit.sim.test.ts',
    'a limit over four processes',
  ),
  schedule: scenario('src/testing/scenarios/schedule/schedule.sim.test.ts', 'no due time is run'),
  breaker: test('src/resilience/circuit-breaker/circuit-breaker.test.ts', ''),
  catalog: test('src/services/discovery/catalog.test.ts', ''),
  membershipList: test('src/primitives/registration/membership-list.test.ts', ''),
  keys: test('src/transactions/idempotency/idempotent-keys.test.ts', ''),
  election: test('src/testing/simulator/node/planted-bug.test.ts', 'a planted bug'),
  lifeAndDeath: test('src/testing/simulator/node/process-lifecycle.test.ts', ''),
  network: test('src/testing/simulator/node/network.test.ts', ''),
  counting: test('src/testing/simulator/node/counting.test.ts', ''),
  sql: test('src/testing/simulator/node/sql.test.ts', ''),
  clocks: test('src/testing/simulator/node/clocks.test.ts', ''),
  searching: test('src/verification/linearizability', ''),
  containers: test('src/verification/containers', ''),
  isolation: test('src/verification/isolation', ''),
  checks: test('src/verification/checks', ''),
  determinism: test('src/testing/simulator/node/determinism.test.ts', ''),
  // On real servers: see `live.mjs`.
  redisLeases: test('src/drivers/redis/leases.live.test.ts', 'over ioredis'),
  redisRecords: test('src/drivers/redis/records.live.test.ts', 'over ioredis'),
  redisRegistry: test('src/drivers/redis/registry.live.test.ts', 'over ioredis'),
  redisQueues: test('src/drivers/redis/queues.live.test.ts', 'queues in Redis ioredis'),
  redisQueueFaults: test('src/drivers/shared/queue-faults.live.test.ts', 'queues in redis'),
  redisLogs: test('src/drivers/redis/logs/logs.live.test.ts', 'over ioredis'),
  redisRates: test('src/drivers/redis/rates/rates.live.test.ts', 'over ioredis'),
  postgresLeases: test('src/drivers/postgres/leases.live.test.ts', 'over pg'),
  postgresRecords: test('src/drivers/postgres/records.live.test.ts', 'over pg'),
  postgresRegistry: test('src/drivers/postgres/registry.live.test.ts', 'over pg'),
  postgresQueues: test('src/drivers/postgres/queues.live.test.ts', 'queues in Postgres pg'),
  postgresQueueFaults: test('src/drivers/shared/queue-faults.live.test.ts', 'queues in postgres'),
  postgresLogs: test('src/drivers/postgres/logs/logs.live.test.ts', 'over pg'),
  postgresRates: test('src/drivers/postgres/rates/rates.live.test.ts', 'over pg'),
  postgresBusyPool: test(
    'src/drivers/postgres/server/own-connections.live.test.ts',
    'a busy pool of pg',
  ),
}
