/**
 * The architecture as a table: areas and their allowed imports, folders that may use the real machine, and
 * the entry points of the package. All checks and the drawing read it.
 */

/** Features, in the order in which each may import those before it. */
export const features = [
  'coordination',
  'messaging',
  'services',
  'sharding',
  'data',
  'transactions',
  'jobs',
  'compute',
]
const foundation = ['errors', 'runtime', 'runtime/lifecycle', 'observability', 'ports', 'protocols']
const underFeatures = [...foundation, 'resilience', 'protocol-hosts', 'primitives']

/** The layers, from the top. An area imports only from its own layer and those below. */
export const layers = [
  'tools',
  'entry',
  'features',
  'engines',
  'mechanisms',
  'contracts',
  'foundation',
]

/**
 * An area is a folder below `src`, or a file beside them; the longest name that fits a path counts. `:types`
 * means that only types are imported.
 */
export const areas = {
  errors: { about: 'codes and outcomes', layer: 'foundation', imports: [] },
  verification: { about: 'checkers of histories', layer: 'foundation', imports: [] },
  runtime: { about: 'time, network, disk, SQL', layer: 'foundation', imports: ['errors'] },
  'runtime/lifecycle': {
    about: 'open, retry, stop',
    layer: 'contracts',
    imports: ['errors', 'runtime', 'ports'],
  },
  codecs: { about: 'values beyond JSON', layer: 'mechanisms', imports: ['errors', 'ports'] },
  'runtime/nodejs': {
    about: 'the runtime on Node',
    layer: 'engines',
    imports: ['errors', 'runtime', 'runtime/lifecycle', 'observability'],
  },
  observability: {
    about: 'events, spans',
    layer: 'contracts',
    imports: ['errors', 'runtime', 'runtime/lifecycle'],
  },
  ports: {
    about: 'interfaces of engines',
    layer: 'contracts',
    imports: ['errors', 'runtime:types', 'runtime/bytes', 'observability:types'],
  },
  protocols: {
    about: 'pure state machines',
    layer: 'contracts',
    imports: ['errors', 'runtime:types', 'runtime/bytes', 'observability:types'],
  },
  'log-collector': {
    about: 'log collection',
    layer: 'features',
    imports: [...foundation, 'data/search'],
  },
  resilience: { about: 'policies around a call', layer: 'mechanisms', imports: foundation },
  'observability/tracing/recorder': {
    about: 'stores traces',
    layer: 'mechanisms',
    imports: foundation,
  },
  'protocol-hosts': {
    about: 'run protocols on disk and network',
    layer: 'mechanisms',
    imports: foundation,
  },
  primitives: {
    about: 'lease, checkpoint, cron',
    layer: 'mechanisms',
    imports: foundation,
  },
  'primitives/sql-server': {
    about: 'calls to one SQL server',
    layer: 'mechanisms',
    imports: [...foundation, 'resilience'],
  },
  drivers: {
    about: 'ports on engines',
    layer: 'engines',
    imports: [
      ...foundation,
      'resilience',
      'protocol-hosts',
      'observability/metrics',
      'runtime/nodejs/tls',
      'runtime/nodejs/package-files',
      'runtime/nodejs/sqlite/sqlite-library',
      'runtime/nodejs/sqlite/sqlite-open',
    ],
  },
  ...Object.fromEntries(
    features.map((name, index) => [
      name,
      {
        about: [
          'locks, elections',
          'queues, topics',
          'RPC, gateway',
          'shards, replicas',
          'caches, search',
          'sagas, commits',
          'jobs, workflows',
          'schedules, MapReduce',
        ][index],
        layer: 'features',
        imports: [
          ...underFeatures,
          ...features.slice(0, index),
          ...(name === 'sharding' || name === 'data' ? ['primitives/sql-server'] : []),
          // docs/internals/design/data.md, "Replicated sessions and caches"
          ...(name === 'data' ? ['drivers/shared/cache'] : []),
          // Spark's executors start a program of the package, and `pool()` loads its client synchronously.
          ...(name === 'compute' || name === 'sharding' ? ['runtime/nodejs/package-files'] : []),
          ...(name === 'jobs' ? ['drivers/shared/batcher'] : []),
          // The output of an input schema is stored in the lossless encoding.
          ...(name === 'transactions' || name === 'jobs' ? ['codecs'] : []),
        ],
      },
    ]),
  ),
  'dynamic-rules': {
    about: 'overrides at run time',
    layer: 'features',
    imports: [...underFeatures, 'coordination', 'services'],
  },
  'observability/alerts': { about: 'thresholds', layer: 'mechanisms', imports: foundation },
  'observability/profiling': {
    about: 'profiles, inspector',
    layer: 'engines',
    imports: foundation,
  },
  'observability/metrics': {
    about: 'for Prometheus',
    layer: 'engines',
    imports: [...foundation, 'runtime/nodejs'],
  },
  'observability/open-telemetry': {
    about: 'for OpenTelemetry',
    layer: 'engines',
    imports: [...foundation, 'runtime/nodejs', 'observability/metrics'],
  },
  'observability/index': { about: 'its entry point', layer: 'entry', imports: ['*'] },
  node: {
    about: 'opens ports, starts, stops',
    layer: 'entry',
    imports: [
      'errors',
      'runtime',
      'runtime/lifecycle',
      'observability',
      'ports',
      'drivers/sqlite',
      'drivers/shared/stored-values',
      'drivers/shared/transfer/addition-digest',
      'primitives/encryption',
      'primitives/join',
      'runtime/nodejs',
      'observability/profiling',
    ],
  },
  index: {
    about: 'main entry point',
    layer: 'entry',
    imports: ['errors', 'node', 'ports', 'dynamic-rules'],
  },
  move: {
    about: 'copies a namespace to another engine',
    layer: 'entry',
    imports: [
      ...foundation,
      'primitives/join',
      'drivers/shared/search/stored-indexes',
      'jobs/workflow/transactions/step-table',
      'coordination/ids/gapless-sequence',
      'messaging/inbox/inbox',
      'transactions/idempotency/response-table',
      'transactions/participant/marker-table',
    ],
  },
  migrations: { about: 'all schemas', layer: 'entry', imports: ['*'] },
  adapters: {
    about: 'web frameworks',
    layer: 'entry',
    imports: [...underFeatures, ...features, 'node'],
  },
  console: {
    about: 'dashboard',
    layer: 'entry',
    imports: [
      ...underFeatures,
      ...features,
      'node',
      'observability/profiling',
      'log-collector:types',
      'dynamic-rules',
      'runtime/nodejs/package-files',
    ],
  },
  'testing/simulator': {
    about: 'the runtime from a seed',
    layer: 'engines',
    imports: ['errors', 'runtime'],
  },
  'testing/simulator/node': {
    about: 'the simulator on Node',
    layer: 'engines',
    imports: ['errors', 'runtime', 'runtime/nodejs', 'testing/simulator'],
  },
  testing: { about: 'scenarios, conformance', layer: 'tools', imports: ['*'] },
  lab: { about: 'protocols in a browser', layer: 'tools', imports: ['*'] },
  cli: { about: 'commands', layer: 'tools', imports: ['*'] },
}

/** Besides `testing` itself and tests, only these may import it. */
export const importTesting = ['cli', 'lab']

/** Folders that run in a browser, bundled with the packages that they import. */
export const pageFolders = ['src/tools/console/page/', 'src/tools/lab/page/']

/** Folders that may touch the real machine: Node's modules, real time and randomness. */
export const machineFolders = [
  'src/core/runtime/nodejs/',
  'src/core/observability/profiling/v8/',
  'src/testing/simulator/node/',
  'src/testing/engines/',
  'src/testing/test-node/',
  'src/testing/check-branch/',
  'src/drivers/shared/backup/',
  'src/drivers/sqlite/backup/',
  'src/tools/cli/',
  'src/adapters/',
  'src/tools/console/server/',
  'src/features/sharding/sql/pool/facades/',
  'src/features/batch/duckdb/',
  'src/features/batch/spark/',
]
/** Single files of the same kind: they meet a test runner, a browser or one module of Node. */
export const machineFiles = [
  'src/features/coordination/lock/token-holder.ts',
  'src/features/recovery/backup/object-format.ts',
  'src/core/runtime/lifecycle/async-context.ts',
  'src/features/services/access/key-download.ts',
  'src/testing/simulation-test.ts',
  'tests/scenarios/seed-budget.sim.ts',
  'src/features/logs/otlp/sdk-transport.ts',
  'src/core/observability/metrics/process-metrics.ts',
]
/** Drivers of foreign engines may, too; these have only `Runtime`. */
export const driversInWorlds = ['sqlite', 'cluster', 'shared']

/** A driver imports no other, except the one whose implementation it shares. */
export const driverBases = { mysql: 'mysql-family', mariadb: 'mysql-family' }

/** Protocols and checkers are pure and synchronous. */
export const pureFolders = ['src/core/protocols/', 'src/testing/verification/']

/** What Node computes without time, randomness or I/O. Every area may import these names. */
export const pureNodeImports = {
  'node:crypto': ['createHash', 'createHmac', 'hash', 'hkdfSync', 'timingSafeEqual'],
  'node:zlib': ['crc32', 'deflateSync', 'gunzipSync', 'gzipSync', 'inflateSync'],
}

/** Packages that a folder depends on. */
export const packagesOf = {
  'src/core/values/codecs/': /^devalue$/,
  'src/drivers/nats/': /^@nats-io\/jetstream$/, // src/drivers/nats/README.md
  'src/core/runtime/framing/': /^@bufbuild\/protobuf\/wire$/,
  'src/core/runtime/ipv6.ts': /^ipaddr\.js$/,
  'src/core/runtime/dns/': /^dns-packet$/,
  'src/drivers/kafka/compression/': /^(fzstd|hysnappy)$/, // src/drivers/kafka/README.md
  'src/core/runtime/reading/': /^(fzstd$|@exodus\/bytes\/)/, // Node 20 has no zstd, and misreads Windows-1252
  'src/features/messaging/webhook/': /^(standardwebhooks|ipaddr\.js)$/, // docs/internals/design/messaging.md
  'src/features/services/api-endpoints/': /^@(connectrpc\/connect|bufbuild\/protobuf)\b/, // docs/internals/design/services.md
  'src/core/observability/profiling/': /^pprof-format$/, // docs/internals/design/observability.md
  'src/features/sharding/sql/pool/pool.ts': /^(pg|mysql2\/promise)$/, // types only
  'src/features/caches/': /^lru-cache$/,
  'src/features/sharding/sql/syntax/': /^(libpg-query|lru-cache)$/, // libpg-query is the user's own, loaded by the first pool
  'src/features/search/': /^(porter2$|@orama\/stemmers\/)/, // docs/internals/design/data.md
  'src/features/sharding/query/': /^kysely$/, // the user's own, loaded by the first query
  'src/features/sharding/merge/': /^kysely$/, // only the types of its nodes
  'src/features/services/access/': /^jose$/,
  'src/features/batch/input/': /^(hyparquet|hyparquet-compressors|fzstd)$/, // the user's own, loaded by the first such input
  'src/core/primitives/cron/': /^croner$/,
  'src/features/stores/sessions/': /^jose$/,
}

/** Production files in one folder. */
export const filesMax = 15

/** Files with a function that is still too long, with its lines today. The list may only shrink. */
export const longFunctions = {
  'tests/scenarios/raft/protocol/group.sim.ts': 236,
  'tests/scenarios/raft/protocol/schedule.sim.ts': 248,
  'tests/scenarios/raft/protocol/transcript.sim.ts': 98,
}

/** The folder is the import path: `holdfast/coordination` is `src/api/coordination.ts`. */
export const entryPoints = [
  '',
  'adapters/express',
  'adapters/fastify',
  'adapters/hono',
  'adapters/nestjs',
  'adapters/stores',
  'cli',
  'codecs',
  'compute',
  'console',
  'coordination',
  'data',
  'drivers/cluster',
  'drivers/etcd',
  'drivers/files',
  'drivers/kafka',
  'drivers/mariadb',
  'drivers/memcached',
  'drivers/mysql',
  'drivers/nats',
  'drivers/opensearch',
  'drivers/postgres',
  'drivers/rabbitmq',
  'drivers/redis',
  'drivers/s3',
  'drivers/sqlite',
  'drivers/zookeeper',
  'jobs',
  'messaging',
  'migrations',
  'observability',
  'ports',
  'primitives',
  'protocol-hosts/paxos',
  'protocol-hosts/raft',
  'protocol-hosts/wal',
  'protocols/paxos',
  'protocols/raft',
  'resilience',
  'runtime',
  'runtime/nodejs',
  'services',
  'testing',
  'testing/engines',
  'testing/simulator',
  'testing/simulator/node',
  'transactions',
  'verification',
]

/** The area of a file below `src`. */
export function areaOf(path) {
  const inside = path.replace(/^src\//, '').replace(/\.tsx?$/, '')
  return Object.keys(areas)
    .filter((name) => inside === name || inside.startsWith(`${name}/`))
    .sort((one, other) => other.length - one.length)[0]
}
