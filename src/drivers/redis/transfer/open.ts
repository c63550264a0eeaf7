/**
 * Opens a Redis server or a Redis Cluster for `holdfast move`.
 */

import type { TransferContext } from '../../../core/ports/driver.ts'
import { joinedNamesSpace } from '../../../core/ports/queue-store.ts'
import {
  type CollectionKind,
  type Collections,
  historyLeftover,
  type Keyspace,
  type Leftover,
  leftoversCountedMax,
  ratesLeftover,
  type Transfer,
} from '../../../core/ports/transfer/transfer.ts'
import { runMigrations } from '../../../core/runtime/migrations/migrator.ts'
import { scopeOf } from '../../shared/names.ts'
import { deleteMatching } from '../cache/delete-matching.ts'
import type { RedisConnection } from '../client.ts'
import { isClusterClient } from '../cluster/clients.ts'
import { createKeyPrefixes } from '../jobs/jobs.ts'
import {
  markerKeys,
  markNamespace,
  moveMarkerKey,
  readFormatError,
  readPlacement,
  withKeyPrefix,
} from '../namespace/markers.ts'
import { listNamespaces, type RedisTarget, withServers } from '../namespace/open.ts'
import { escapeGlob, isNamespaceKey } from '../namespace/prefix-move.ts'
import { createStoredSettings } from '../namespace/settings.ts'
import { createMigrationTarget } from '../server/migrations.ts'
import { findServerError } from '../server/preflight.ts'
import { redisActivity } from './activity.ts'
import type { RedisTransferContext } from './context.ts'
import { redisErasure } from './erasure.ts'
import { redisJobCollection } from './jobs.ts'
import { redisLogTransfer } from './logs.ts'
import { redisQueueTransfer } from './queues.ts'
import { redisRateItems } from './rates.ts'
import { readClock, redisRecordItems } from './records.ts'
import { scanKeys } from './scan.ts'

/** Sets the move's marker to ARGV[2] if it is ARGV[1], which is empty for none. */
const swapScript = `
if (redis.call('GET', KEYS[1]) or '') ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[2])
return 1`

/** Returns the token of a plain lock, or the last one of a shared lock, or the last incarnation. */
const numberScript = `
local kind = redis.call('TYPE', KEYS[1]).ok
if kind == 'string' then return string.match(redis.call('GET', KEYS[1]), '^%a?(%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d)') or '0' end
local highest = 0
for _, note in ipairs(kind == 'hash' and redis.call('HVALS', KEYS[1]) or {}) do
  highest = math.max(highest, tonumber(string.match(note, '^%d+')) or 0)
end
return string.format('%.0f', highest)`

export function redisTransfer(
  target: RedisTarget,
  context: TransferContext,
  migrate: boolean,
): Promise<Transfer> {
  const { runtime, namespace } = context
  const { timers } = runtime
  return withServers(
    target.client,
    { timers },
    async (unprefixed, primaries): Promise<Transfer> => {
      const placement = await readPlacement(unprefixed, namespace, target.keyPrefix)
      const connection = withKeyPrefix(unprefixed, placement.keyPrefix)
      const error =
        primaries.map(({ facts }) => findServerError(facts, false)).find(Boolean) ??
        (await readFormatError(connection, namespace))
      if (error) throw error
      const settings = createStoredSettings(connection)
      const spreads = isClusterClient(target.client) || primaries.length > 1
      const transferContext = { connection, runtime, timers, namespace, settings, spreads }
      const records = redisRecordItems(transferContext, context.isErasure)
      const markerKey = [moveMarkerKey(namespace)]
      const { server, facts } = primaries[0] ?? {}
      // If the server reports no run id or database, the move detects identical stores by finding its own marker on the other
      // side.
      const client = await server?.command('CLIENT', 'INFO').catch(() => '')
      const [database = runtime.random.id('database')] = / db=\d+/.exec(String(client)) ?? []
      return {
        collections: { ...redisCollections(transferContext), records },
        identity: `redis ${facts?.get('run_id') ?? runtime.random.id('server')}${database} ${placement.keyPrefix}`,
        valueBytesMax: {},
        forgetsRecords: true,
        namespaces: () => listNamespaces(target, { runtime }),
        activity: redisActivity(connection, namespace),
        nowMs: async () =>
          Number(await connection.script(`${readClock} return now`, markerKey, [])),
        highestNumber: async () =>
          readHighestNumber(connection, namespace, await records.highestVersion()),
        additions: records.additions,
        leftovers: () => findLeftovers(connection, namespace),
        readMark: async () =>
          ((await connection.command('GET', connection.keyPrefix + markerKey)) as string | null) ??
          undefined,
        async prepare() {
          await markNamespace(connection, namespace, placement)
          await runMigrations(createMigrationTarget(context, connection), context, migrate)
        },
        swapMark: async (expected, next) =>
          (await connection.script(swapScript, markerKey, [expected ?? '', next])) === 1,
        rates: redisRateItems(connection, namespace),
        erasure: redisErasure(transferContext),
        keyspace: redisKeyspace(connection, namespace, () => listNamespaces(target, { runtime })),
        clearCache: () => deleteMatching(connection, `${cachePrefix(connection, namespace)}*`),
        clearSpace: records.clearSpace,
        clear: (kind) => clearCollection(connection, namespace, kind),
        close: async () => unprefixed.close(),
      }
    },
  )
}

/** The highest fencing token or incarnation of the namespace, above which the target's numbers must begin. */
async function readHighestNumber(
  connection: RedisConnection,
  namespace: string,
  atLeast: bigint,
): Promise<bigint> {
  const scope = scopeOf(namespace, '')
  let highest = atLeast
  async function include(key: string): Promise<void> {
    const number = BigInt(String(await connection.script(numberScript, [key], [])))
    if (number > highest) highest = number
  }
  await include(`{holdfast:registry:${scope}}:last`)
  for await (const keys of scanKeys(connection, `holdfast:lease:{${escapeGlob(scope)}*`)) {
    await Promise.all(keys.map(include))
  }
  return highest
}

const cachePrefix = ({ isCluster }: RedisConnection, namespace: string): string =>
  `holdfast:cache:${isCluster ? '{' : ''}${scopeOf(namespace, '')}`

async function findLeftovers(connection: RedisConnection, namespace: string): Promise<Leftover[]> {
  const patterns = {
    [historyLeftover.what]: `${escapeGlob(createKeyPrefixes(namespace)(''))}history:*`,
    'cache entries': `${escapeGlob(cachePrefix(connection, namespace))}*`,
    [ratesLeftover.what]: `{${escapeGlob(namespace)}:rates}:*`,
  }
  const results: Leftover[] = []
  for (const [what, pattern] of Object.entries(patterns)) {
    let count = 0
    for await (const keys of scanKeys(connection, pattern)) count += keys.length
    const base = [historyLeftover, ratesLeftover].find((one) => one.what === what) ?? { what }
    if (count > 0) results.push({ ...base, count: Math.min(count, leftoversCountedMax) })
  }
  return results
}

async function clearCollection(
  connection: RedisConnection,
  namespace: string,
  kind: CollectionKind,
): Promise<void> {
  const prefixes = {
    jobs: ['{holdfast:jobs:'],
    queues: [`{${namespace}:queue:`],
    logs: [`{${namespace}:log:`, '{holdfast:partition-'],
    records: ['{holdfast:records'],
  }[kind]
  for await (const keys of scanKeys(connection, `*${escapeGlob(namespace)}:*`)) {
    const matches = keys.filter(
      (key) => isNamespaceKey(namespace, key) && prefixes.some((prefix) => key.startsWith(prefix)),
    )
    await Promise.all(
      matches.map((key) => connection.command('UNLINK', connection.keyPrefix + key)),
    )
  }
}

/** The collections of a Redis server or a Redis Cluster, for `holdfast move`. */
function redisCollections(context: RedisTransferContext): Collections {
  return {
    jobs: redisJobCollection(context.connection, context.namespace),
    queues: redisQueueTransfer(context),
    logs: redisLogTransfer(context),
  }
}

const rootOf = (namespace: string): string => namespace.replace(/(?<=.)[:/].*/s, '')

/** All keys of a namespace, for `holdfast uninstall`. */
function redisKeyspace(
  connection: RedisConnection,
  namespace: string,
  listNamespaces: () => Promise<readonly string[]>,
): Keyspace {
  const [format, prefixMarker] = markerKeys(namespace)
  /** They say that a removal is unfinished, and that the namespace exists, so they go last. */
  const markers = [moveMarkerKey(namespace), prefixMarker, format]
  const unlink = (key: string) => connection.command('UNLINK', connection.keyPrefix + key)

  async function* dataKeys(): AsyncIterable<readonly string[]> {
    // The keys of `shop:eu` also look like keys of `shop`.
    const longer = (await listNamespaces()).filter(
      (other) => other.startsWith(`${namespace}:`) || other.startsWith(`${namespace}/`),
    )
    const owners = `:${scopeOf(namespace, joinedNamesSpace)}}`
    function isOwn(key: string): boolean {
      if (key.startsWith(`{${namespace}:rates}saved:`)) return true
      if (!isNamespaceKey(namespace, key) || markers.includes(key) || key.includes(owners))
        return false
      // Every key of a queue or topic has a part after its hash tag.
      if (key.startsWith(`{${namespace}:`) && !key.includes('}:') && namespace !== 'holdfast')
        return false
      return !longer.some((other) => isNamespaceKey(other, key))
    }
    for await (const keys of scanKeys(connection, `*${escapeGlob(namespace)}:*`))
      yield keys.filter(isOwn)
  }

  /** `shop` and `shop:eu` keep the owners of their names in a space of `shop`, which goes with the last of them. */
  async function deleteOwnersIfLast(): Promise<void> {
    const root = rootOf(namespace)
    const others = (await listNamespaces()).filter((other) => other !== namespace)
    if (others.some((other) => rootOf(other) === root)) return
    const pattern = `{holdfast:records*:${escapeGlob(scopeOf(root, joinedNamesSpace))}}:*`
    for await (const keys of scanKeys(connection, pattern)) await Promise.all(keys.map(unlink))
  }

  return {
    async count() {
      let count = 0
      for await (const keys of dataKeys()) count += keys.length
      for (const key of markers)
        count += Number(await connection.command('EXISTS', connection.keyPrefix + key))
      return count
    },
    async delete() {
      for await (const keys of dataKeys()) await Promise.all(keys.map(unlink))
      await deleteOwnersIfLast()
      for (const key of markers) await unlink(key)
    },
  }
}
