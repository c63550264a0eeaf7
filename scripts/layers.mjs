/**
 * The architecture as a table: the layers, the few rules within them, and the folders that may use the real machine. All
 * checks and the drawing read it.
 */

/** The folders of `src`, from the top. A file imports only from its own layer and those below. `index.ts` belongs to `api`. */
export const layers = {
  api: 'the entry points, which only re-export',
  tools: 'what operators run',
  testing: 'simulator, test node, conformance cases, checkers',
  adapters: 'web frameworks, and stores of other libraries',
  node: 'opens ports, starts and stops features',
  features: 'what users call',
  drivers: 'the ports on each engine',
  core: 'what all of them share',
}

export const layerOf = (path) => (path === 'src/index.ts' ? 'api' : path.split('/')[1])

/** Folders that may import less than their layer allows, besides themselves. `:types` means only types. */
export const restrictedImports = {
  'src/core/errors/': [],
  'src/core/protocols/hosts/': ['src/core/'],
  'src/core/protocols/': [
    'src/core/errors/',
    'src/core/runtime/bytes.ts',
    'src/core/runtime/:types',
    'src/core/observability/:types',
  ],
  // A feature reaches an engine through a port. Replicated caches share the change log of the drivers.
  'src/features/': ['src/core/', 'src/drivers/shared/cache/'],
  'src/testing/simulator/': ['src/core/errors/', 'src/core/runtime/'],
  'src/testing/verification/': [],
}

/** Besides tests and the entry points, only these may import `src/testing`, so that no application loads it. */
export const importTesting = ['src/api/', 'src/testing/', 'src/tools/cli/', 'src/tools/lab/']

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
export const isPure = (path) =>
  /^src\/(core\/protocols\/(?!hosts\/)|testing\/verification\/)/.test(path)

/** What Node computes without time, randomness or I/O. Every area may import these names. */
export const pureNodeImports = {
  'node:async_hooks': ['AsyncLocalStorage', 'AsyncResource'],
  'node:crypto': ['createHash', 'createHmac', 'hash', 'hkdfSync', 'timingSafeEqual'],
  'node:zlib': [
    'brotliDecompressSync',
    'crc32',
    'deflateSync',
    'gunzipSync',
    'gzipSync',
    'inflateSync',
  ],
}

/** Packages that a folder depends on. */
export const packagesOf = {
  'src/core/values/codecs/': /^devalue$/,
  'src/drivers/nats/': /^@nats-io\/jetstream$/, // src/drivers/nats/README.md
  'src/core/runtime/framing/': /^@bufbuild\/protobuf\/wire$/,
  'src/core/runtime/ipv6.ts': /^ipaddr\.js$/,
  'src/core/runtime/dns/': /^dns-packet$/,
  'src/core/runtime/reading/': /^(fzstd$|@exodus\/bytes\/)/, // the comments at their imports
  'src/drivers/kafka/compression/': /^hysnappy$/, // src/drivers/kafka/README.md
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

/** Files with a function that is still too long, with its lines today. The list may only shrink. */
export const longFunctions = {
  'tests/scenarios/raft/protocol/group.sim.ts': 236,
  'tests/scenarios/raft/protocol/schedule.sim.ts': 248,
  'tests/scenarios/raft/protocol/transcript.sim.ts': 98,
}
