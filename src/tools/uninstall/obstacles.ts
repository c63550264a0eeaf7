/**
 * Finds the work that an uninstall would lose. Each function returns descriptions such as `2 jobs of "mail"`.
 */
import { isEncrypted } from '../../core/ports/data/encryption.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import { exclusiveKeysName } from '../../core/ports/jobs/job-store.ts'
import type { JobItem } from '../../core/ports/transfer/job-items.ts'
import type { LogItem } from '../../core/ports/transfer/log-items.ts'
import { parseMark } from '../../core/ports/transfer/move-mark.ts'
import type { QueueItem } from '../../core/ports/transfer/queue-items.ts'
import type { CollectionKind, RecordItem } from '../../core/ports/transfer/transfer.ts'
import { decisionSpace } from '../../core/primitives/decision/conditional-write.ts'
import { triedMs } from '../../features/transactions/participant/marker-table.ts'
import { listNames, readItems, type Store } from '../move/store.ts'
import { selectTexts } from './catalog.ts'
import type { RowFinder, Rows } from './namespace-rows.ts'

type Check = (store: Store, name: string) => Promise<readonly string[]>

const checks: Readonly<Record<CollectionKind, Check>> = {
  async jobs(store, name) {
    // This name holds the keys of exclusive sections, not work. The runs that hold a key are counted under their own names, and
    // a released key can remain if the last process stops right after releasing it.
    if (name === exclusiveKeysName) return []
    let count = 0
    for await (const item of readItems<JobItem>(store, 'jobs', name))
      if (item.type === 'job' && item.state !== 'ended') count += 1
    return count === 0 ? [] : [`jobs or runs of "${name}" (${count})`]
  },

  async queues(store, name) {
    let count = 0
    for await (const item of readItems<QueueItem>(store, 'queues', name))
      if (item.type === 'message' && item.state !== 'dead') count += 1
    return count === 0 ? [] : [`messages in the queue "${name}" (${count})`]
  },

  async logs(store, name) {
    const behind = new Set<string>()
    // In each partition, a group's checkpoint is listed right after the last entry that the group has read. `passed` has the
    // groups listed since the last entry, so another entry shows that they are behind. In `entry, A, entry, B`, only A is.
    let passed: string[] = []
    for await (const item of readItems<LogItem>(store, 'logs', name)) {
      if (item.type === 'checkpoint') passed.push(item.group)
      if (item.type === 'entry') for (const group of passed) behind.add(group)
      if (item.type === 'entry' || item.type === 'partition') passed = []
    }
    return [...behind].map((group) => `entries of the topic "${name}" that "${group}" has not read`)
  },

  async records(store, space) {
    if (space.startsWith('cache/')) return [`unsaved values of the cache "${space.slice(6)}"`]
    if (space !== decisionSpace) return []
    const counts = new Map<string, number>()
    for await (const item of readItems<RecordItem>(store, 'records', space)) {
      const [kind, name] = item.key.split('/')
      // An ended decision is never due. Unlike its status, that can be read without a secret.
      if (item.dueAtMs === undefined) continue
      // A webhook that was given up counts as ended, like a dead letter. An encrypted one cannot be read, so it counts as work.
      const isGivenUp =
        kind === 'webhook' &&
        !isEncrypted(item.value) &&
        JSON.parse(item.value).state?.reason !== undefined
      if (isGivenUp) continue
      const what = `${kind === 'commit' ? 'transaction' : kind} "${name}"`
      counts.set(what, (counts.get(what) ?? 0) + 1)
    }
    return [...counts].map(([what, count]) => `the ${what} (${count})`)
  },
}

export async function findUnfinished(store: Store): Promise<readonly string[]> {
  const { ports } = parseMark(await store.readMark())
  const moving = Object.values(ports).find((port) => /^(leaving|arriving)$/.test(port?.state ?? ''))
  const found = moving ? [`a move to or from ${moving.peer}`] : []
  for (const [kind, check] of Object.entries(checks) as [CollectionKind, Check][]) {
    // The state `left` has two causes, and neither loses work. A move has copied the data to another store, or an interrupted
    // uninstall has made this check before it began to delete.
    if (ports[kind]?.state === 'left') continue
    for (const name of await listNames(store, kind)) found.push(...(await check(store, name)))
  }
  return found
}

/** @param rows those of one namespace. Default: all. */
export async function findUnfinishedRows(
  finder: RowFinder,
  rows: readonly Rows[] = ['outbox', 'effects'].map((table) => ({
    table,
    condition: 'true',
    values: [],
  })),
): Promise<readonly string[]> {
  const unfinished: Readonly<Record<string, readonly [condition: string, what: string]>> = {
    outbox: ['reason is null', 'unsent messages of an outbox'],
    effects: [`at_ms >= ${triedMs}`, 'TCC branches that await their second phase'],
  }
  const found = new Set<string>()
  for (const one of rows) {
    const [condition, what] = unfinished[one.table] ?? []
    const narrowed = { ...one, condition: `${one.condition} and ${condition}` }
    if (what !== undefined && (await finder.exist(narrowed))) found.add(what)
  }
  return [...found]
}

/** The id of a prepared transaction has only a digest of its namespace, so those of all namespaces count. */
export async function countPrepared(database: DatabaseStore): Promise<number> {
  const isOwn = (id = ''): boolean => /^h[bf]-[\da-z]{16}-/i.test(id)
  if (database.dialect === 'postgres') {
    const text = 'select gid from pg_prepared_xacts where database = current_database()'
    return (await selectTexts(database, text)).filter(({ gid }) => isOwn(gid)).length
  }
  const session = await database.session?.()
  if (database.dialect === 'sqlite' || session === undefined) return 0
  try {
    // The format id of a branch tells the databases of a server apart.
    const [own] = await session.ask('SELECT CRC32(DATABASE()) & 2147483647 AS format')
    const rows = await session.ask('XA RECOVER')
    return rows.filter((row) => Number(row.formatID) === Number(own?.format)).length
  } finally {
    session.release(true)
  }
}
