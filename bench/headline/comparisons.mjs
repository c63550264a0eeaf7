/**
 * The headline comparisons. A group is one run of a script. A row names a figure of that run, and who is compared in it:
 * `[label, metric, ours, peer, aim]`. The aim is a ratio that favours Holdfast above 1, also for times.
 */
const sent = 'Sent and handled at once, 16 senders'
const drained = 'A full queue drained by 16 handlers'
const latency = 'Latency at 50 messages a second'
const jobs = 'Jobs with results, 16 senders'
const flows = 'Five-step workflows'
const onRedis = 'holdfast on Redis'
const uncoordinated = 'the same calls without a coordinator'
const plainSql = 'plain SQL'
const bareClient = 'the bare client'
const mysqlSubjects = ['workflow', 'saga', 'lock', 'idempotency', 'counter', 'limit', 'outbox']

/** @param peers are all compared by their rate, and the first also by its costs. */
// biome-ignore format: one row on each line
const realistic = (engine, [peer, ...others], memoryAim) => ({
  title: `A realistic load on ${engine}`,
  command: ['realistic/run.mjs', '--only', `^(${['Holdfast', peer, ...others].join('|')}) on ${engine}`, '--steady', `Holdfast|${peer}`, '--seconds', '3'],
  rows: [
    ['highest sustained rate', `${engine}, saturated: perSecond`, 'Holdfast', peer, 2],
    ...others.map((other) => ['the same', `${engine}, saturated: perSecond`, 'Holdfast', other, 2]),
    ['processor time of a job, clients', `${engine}, saturated: clientUs`, 'Holdfast', peer],
    ['processor time of a job, server', `${engine}, saturated: serverUs`, 'Holdfast', peer],
    ['begin to start, 99th percentile', `${engine}, steady: p99Ms`, 'Holdfast', peer, 1],
    ['memory of six clients', `${engine}, steady: clientMb`, 'Holdfast', peer, memoryAim],
  ],
})

// biome-ignore format: one row on each line
export const groups = [
  realistic('Redis', ['BullMQ']),
  realistic('Postgres', ['pg-boss', 'graphile-worker', 'BullMQ'], 0.9),
  realistic('MySQL', ['Sidequest']),
  {
    title: 'Features on MySQL',
    command: ['peers/mysql.mjs', '--measure', [...mysqlSubjects.map((subject) => `${subject} by 32`), 'workflow by 1', 'lock by 1', 'outbox by 1'].join()],
    rows: [
      ['lock cycles, 32 callers', 'lock by 32: perSecond', 'Holdfast', 'verrou', 2],
      ['rate limits, 32 callers', 'limit by 32: perSecond', 'Holdfast', 'rate-limiter-flexible', 2],
      ['workflows of five steps, 32 callers', 'workflow by 32: perSecond', 'Holdfast', plainSql],
      ['sagas of three steps, 32 callers', 'saga by 32: perSecond', 'Holdfast', plainSql],
      ['idempotent calls, 32 callers', 'idempotency by 32: perSecond', 'Holdfast', plainSql],
      ['outbox, from the send to the handler, 32 callers', 'outbox by 32: perSecond', 'Holdfast', plainSql],
      ['processor time of an idempotent call, 32 callers', 'idempotency by 32', 'Holdfast', plainSql, 2],
      ['of a counter change with an id, 32 callers', 'counter by 32', 'Holdfast', plainSql, 1 / 0.75],
      ['of a saga, 32 callers', 'saga by 32', 'Holdfast', plainSql, 1 / 1.2],
      ['of a workflow, one caller', 'workflow by 1', 'Holdfast', plainSql, 1 / 3],
      ['of a lock cycle, one caller', 'lock by 1', 'Holdfast', plainSql, 1 / 1.2],
      ['of an outbox message, one caller', 'outbox by 1', 'Holdfast', plainSql, 1 / 2.5],
      ...mysqlSubjects.map((subject) => [`processor time, 32 callers: ${subject}`, `${subject} by 32`, 'Holdfast', 'Holdfast on Postgres', 0.5]),
    ],
  },
  {
    title: 'Jobs and workflows',
    command: ['jobs/run.mjs', '--only', 'senders, |Five'],
    rows: [
      ['jobs with results, 16 senders, Redis', `${jobs}, Redis`, 'Redis', 'BullMQ', 3],
      ['the same, Postgres', `${jobs}, Postgres`, 'Postgres', 'pg-boss', 3],
      ['workflows of five steps, 64 at once, Postgres', `${flows}, 64 at once, Postgres`, 'Holdfast', 'DBOS', 4],
      ['the same, one at a time', `${flows}, one at a time, Postgres`, 'Holdfast', 'DBOS', 2.5],
    ],
  },
  {
    title: 'Queues',
    command: ['queue/run.mjs', '--only', 'senders (?!Postgres,BullMQ)|handlers (Redis,|Postgres)|second Redis'],
    rows: [
      ['sent and handled, 16 senders, Redis', sent, 'Redis', 'BullMQ', 5.3],
      ['sent and handled, 16 senders, Postgres', sent, 'Postgres', 'graphile-worker'],
      ['sent and handled, 16 senders, SQLite', sent, 'SQLite', 'a bare table', 0.3],
      ['drained by 16 handlers, Redis', drained, 'Redis', 'BullMQ', 4],
      ['drained by 16 handlers, Postgres', drained, 'Postgres', 'graphile-worker'],
      ['the same with `prefetch: 500`', drained, 'Postgres with prefetch', 'graphile-worker', 1.5],
      ['latency at 50 messages a second, Redis', latency, 'Redis', 'BullMQ', 1],
    ],
  },
  {
    title: 'Locks on Redis',
    command: ['peers/locks.mjs', '--only', `${onRedis},raw BLPOP/RPUSH,redis-semaphore,verrou`, '--measure', 'cycle-1,cycle-64,handover-32-default'],
    rows: [
      ['cycles, 64 in flight', 'cycle-64', onRedis, 'verrou'],
      ['cycles, one at a time', 'cycle-1', onRedis, 'redis-semaphore'],
      ['handover among 32 waiters', 'handover-32-default', onRedis, 'raw BLPOP/RPUSH', 0.8],
    ],
  },
  {
    title: 'Sagas on Postgres',
    command: ['transactions.mjs', '5', '400', '^(saga|DBOS)$'],
    rows: [
      ['64 at once', 'many', 'saga', 'DBOS', 6.4],
      ['one at a time', 'alone', 'saga', 'DBOS', 1],
    ],
  },
  {
    title: 'Transactions between two HTTP services',
    command: ['remote-branches.mjs', '5', '1200'],
    rows: [
      ['TCC, 32 callers', 'tcc by 32', 'Holdfast', uncoordinated, 0.85],
      ['TCC, one caller', 'tcc by 1', 'Holdfast', uncoordinated],
      ['saga, 32 callers', 'saga by 32', 'Holdfast', uncoordinated, 0.8],
    ],
  },
  {
    title: 'The pool of 2 × 16 table shards',
    command: ['shard-pool.mjs'],
    rows: [
      ['read a row by its key, Postgres', 'postgres: read one row by its key', 'pool', bareClient, 1 / 1.3],
      ['the same, MySQL', 'mysql: read one row by its key', 'pool', bareClient, 1 / 1.3],
      ['insert a row, Postgres', 'postgres: insert one row', 'pool', bareClient, 1 / 1.8],
      ['the same, MySQL', 'mysql: insert one row', 'pool', bareClient, 1 / 1.8],
      ['top 10 of all tables, Postgres', 'postgres: top 10, beside the same statements', 'pool', bareClient, 1 / 1.5],
      ['the same, MySQL', 'mysql: top 10, beside the same statements', 'pool', bareClient, 1 / 1.5],
    ],
  },
  {
    title: 'Sessions and Keyv, 64 callers',
    command: ['peers/stores.mjs'],
    rows: [
      ['read and touch a session, Redis', 'read', 'connect-redis', 1],
      ['read and save it', 'write', 'connect-redis', 1],
      ['read and touch a session, Postgres', 'read', 'connect-pg-simple', 2],
      ['read and save it', 'write', 'connect-pg-simple', 2],
      ['Keyv get, Redis', 'read', '@keyv/redis', 1],
      ['Keyv set', 'write', '@keyv/redis', 1],
      ['Keyv get, Postgres', 'read', '@keyv/postgres', 2],
      ['Keyv set', 'write', '@keyv/postgres', 2],
    ].map(([label, call, peer, aim]) => [label, `${call} by 64 beside ${peer}`, 'holdfast', peer, aim]),
  },
  {
    title: 'Shared cache on Redis',
    command: ['peers/cache.mjs', '--measure', 'two-tier-redis-hit-1,two-tier-redis-hit-64'],
    rows: [
      ['hits, 64 in flight', 'two-tier-redis-hit-64', 'holdfast lru', 'raw GET on ioredis'],
      ['hits, one at a time', 'two-tier-redis-hit-1', 'holdfast lru', 'bentocache memory + redis'],
    ],
  },
  {
    title: 'Upstreams, 64 calls in flight',
    command: ['upstream.mjs', '2'],
    rows: [
      ['`fetch` to one address', 'one address: callsPerSecond', 'upstream', 'global fetch', 1],
      ['99th percentile, if one server of three takes 200 ms', 'one slow of three: p99Ms', 'upstream', 'round robin'],
    ],
  },
  {
    title: 'RPC',
    command: ['peers/rpc.mjs', '--only', 'holdfast,moleculer', '--measure', 'echo-64'],
    rows: [['64 calls in flight', 'echo-64', 'holdfast', 'moleculer', 2.3]],
  },
  {
    title: 'Gateway',
    command: ['peers/gateway.mjs', '--only', 'holdfast,raw node:http,nginx'],
    rows: [
      ['64 connections', 'proxy-64', 'holdfast', 'nginx', 0.5],
      ['the same', 'proxy-64', 'holdfast', 'raw node:http'],
    ],
  },
  {
    title: 'A Raft cluster of three members',
    command: ['raft.mjs', '--only', 'cluster,etcd', '--what', 'put', '--widths', '64,1'],
    rows: [
      ['durable writes, 64 callers', 'put by 64', 'Holdfast', 'etcd 3.6', 1],
      ['the same, one caller', 'put by 1', 'Holdfast', 'etcd 3.6', 1],
    ],
  },
  {
    title: 'Start-up',
    command: ['peers/startup.mjs', '--only', 'holdfast,ioredis with redlock'],
    rows: [['start, one lock on SQLite, exit', 'one-lock', 'holdfast', 'ioredis with redlock', 1]],
  },
]
