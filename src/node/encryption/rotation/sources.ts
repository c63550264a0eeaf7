/**
 * Scans the encrypted values of a namespace for a key rotation, and reports what it cannot inspect.
 *
 * An operator removes an old secret once the scan finds no value that needs it. So a store that was not scanned must never look
 * like an empty one. For that, nodes keep *usage records* (`usage.ts`), which say what kinds of value the namespace has
 * encrypted, and on which engine. After the scan, `whyUnchecked` compares each of them with what was read.
 *
 * For example, a usage record says that the queue "mail" is on RabbitMQ, but the rotation runs with Postgres alone. It finds no
 * message, and reports the kind `queue` as unchecked. The report can then no longer say that the old secrets are unused.
 *
 * The kind of a value is the first element of its `place`, such as `['queue', name, id, key]`.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { baseQueueName } from '../../../core/ports/data/encryption.ts'
import type { StoredValue, StoredValues } from '../../../core/ports/data/stored-values.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Port, Stores } from '../../../core/ports/driver.ts'
import type { LogStore } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { QueueStore } from '../../../core/ports/queue-store.ts'
import { type RecordPort, recordPorts } from '../../../core/ports/record-ports.ts'
import { engineFamily } from '../../../core/ports/transaction.ts'
import type { PortMark } from '../../../core/ports/transfer/move-mark.ts'
import { isMissingTable } from '../../../core/sql/join/join.ts'
import { columnValues } from '../../../drivers/shared/stored-values/table-scan.ts'
import { allRecords, recordValues } from '../records.ts'
import { featureColumns } from './feature-columns.ts'
import { createForeignValueCheck } from './foreign-values.ts'
import { kindOf } from './kinds.ts'
import { withJobInput } from './relayed-jobs.ts'
import { searchValues } from './search-values.ts'
import { type NodeKeyring, parseUsageKey, portOfKind, type Usage, usageSpace } from './usage.ts'

export interface UncheckedKind {
  readonly kind: string
  readonly reason: string
}

export interface Scan {
  readonly node: HoldfastNode
  readonly keys: NodeKeyring
  /** Databases to scan in addition to the node's. */
  readonly databases: readonly DatabaseStore[]
  /** The prefix of values under the first secret, whose text a store may omit. `undefined` if new values are not encrypted. */
  readonly current: string | undefined
  /** Reports that values of this kind may exist which the scan has not seen. */
  unchecked(kind: string, reason: string): void
}

export async function* allValues(scan: Scan): AsyncIterable<StoredValue> {
  const uses: Usage[] = []
  let isEmpty = true
  const isForeign = createForeignValueCheck(scan.node)
  for await (const value of storedValues(scan, uses)) {
    if (await isForeign(value)) continue
    // Branch rows may belong to another namespace.
    isEmpty &&= value.place[0] === 'branch'
    yield value
  }
  if (!isEmpty || uses.length > 0) return
  scan.unchecked(
    'namespace',
    `"${scan.node.namespace}" has no encrypted value and no note of one on these engines; check the namespace and the engines`,
  )
}

/** @param uses receives the usage records of the namespace. */
async function* storedValues(scan: Scan, uses: Usage[]): AsyncIterable<StoredValue> {
  const { node, keys, current } = scan
  async function openStore<Name extends Port>(port: Name): Promise<Stores[Name] | undefined> {
    // If records have an engine, any default file belongs to another process.
    const isAvailable =
      node.hasEngine(port) ||
      (!node.hasEngine('records') && (await node.sharedPort?.(port)) !== undefined)
    return isAvailable ? keys.rawPort(port) : undefined
  }
  const records = await openStore('records')
  if (records) {
    for await (const { key } of allRecords(records, usageSpace)) {
      const use = parseUsageKey(key)
      const port = portOfKind.get(use.kind)
      const hasMoved = port !== undefined && cameFrom(await openStore(port), use.engine)
      // A usage record still names the old engine after a move, although its values are now on this one.
      uses.push(hasMoved ? { ...use, engine: keys.engineOf(port) ?? '' } : use)
    }
    yield* recordValues(records)
  } else scan.unchecked('record', 'no engine for records was given')
  yield* splitRecordValues(scan)

  // Outboxes come before their destinations, so that a job that is relayed during the scan is met again.
  const nodeDatabase = await openStore('database')
  const tableKinds = yield* tableValues(scan, [
    ...(nodeDatabase ? [nodeDatabase] : []),
    ...scan.databases,
  ])

  const namesOf = (kind: string) =>
    uses.flatMap((use) =>
      use.kind === kind && use.name !== '' && !isOnOtherEngine(keys, use) ? use.name : [],
    )
  const queues = await openStore('queues')
  const logs = await openStore('logs')
  const jobs = await openStore('jobs')
  if (queues) yield* queues.storedValues?.(current) ?? queuedValues(scan, queues, namesOf('queue'))
  if (logs) yield* logs.storedValues?.(current) ?? loggedValues(logs, namesOf('log'))
  if (jobs && (await jobs.names()).length > 0) {
    if (jobs.storedValues) yield* jobs.storedValues(current)
    else scan.unchecked('job', 'their engine cannot list its values')
  }

  const indexes = namesOf('search')
  const search = indexes.length > 0 ? await openStore('search') : undefined
  if (search) yield* searchValues(node, search, indexes)

  if (!node.hasEngine('records') && !node.hasEngine('database') && scan.databases.length === 0) {
    scan.unchecked(
      'database',
      'only the default file was given, so events, outboxes and other tables in your database were not read',
    )
  }
  for (const use of uses) {
    const reason = whyUnchecked(scan, use, tableKinds)
    if (reason !== undefined) scan.unchecked(use.kind, reason)
  }
}

/** The records of sessions, stores, idempotency keys and counters that are not with the others. */
async function* splitRecordValues({ node, keys, unchecked }: Scan): AsyncIterable<StoredValue> {
  const scanned: (RecordPort | 'records')[] = ['records']
  for (const port of recordPorts.filter((name) => node.hasEngine(name))) {
    // A port is refused if its data is on an engine that was not given.
    const store = await keys.rawPort(port).catch((error: unknown) => {
      if (!(error instanceof ConfigurationError)) throw error
      unchecked('record', errorMessage(error))
    })
    if (store === undefined || scanned.some((other) => node.sharesDriver?.(port, other))) continue
    scanned.push(port)
    yield* recordValues(store)
  }
}

function isOnOtherEngine(keys: NodeKeyring, { kind, engine }: Usage): boolean {
  const port = portOfKind.get(kind)
  return port !== undefined && engineFamily(engine) !== engineFamily(keys.engineOf(port))
}

/** Whether `holdfast move` has brought the data of that engine to this store. The default file has no name. */
function cameFrom(store: object | undefined, engine: string): boolean {
  const { earlierEngines = [] }: Pick<PortMark, 'earlierEngines'> = store ?? {}
  return earlierEngines.map(engineFamily).includes(engineFamily(engine || 'sqlite'))
}

/**
 * Returns why the values of a usage record may have been missed, or `undefined` if their store was scanned.
 * @param tableKinds maps each kind whose table exists to whether it has values.
 */
function whyUnchecked(
  { node, keys }: Scan,
  use: Usage,
  tableKinds: ReadonlyMap<string, boolean>,
): string | undefined {
  const kind = kindOf(use.kind)
  if (kind === undefined) return 'a feature outside Holdfast stores them'
  if (kind.rotation === 'local')
    return `they are in the files of other processes, and need the old secret until ${kind.until}`
  if (isOnOtherEngine(keys, use))
    return `they were stored on ${use.engine || 'the default file'}, which was not given`
  if (!Object.hasOwn(featureColumns(node.namespace), use.kind)) return undefined
  // These are never deleted, so an empty table is that of another database.
  const isPermanent = use.kind === 'event' || use.kind === 'audit'
  const isFound = isPermanent ? tableKinds.get(use.kind) : tableKinds.has(use.kind)
  return isFound ? undefined : 'they are in a database that was not given'
}

async function* tableValues(
  { node, keys, current }: Scan,
  databases: readonly DatabaseStore[],
): AsyncGenerator<StoredValue, ReadonlyMap<string, boolean>> {
  const tableKinds = new Map<string, boolean>()
  for (const database of databases) {
    for (const [kind, columns] of Object.entries(featureColumns(node.namespace))) {
      try {
        // An outbox message under the current secret may hold a job input under an older one.
        const values = columnValues(database, columns)(kind === 'outbox' ? undefined : current)
        for await (const value of values) {
          tableKinds.set(kind, true)
          yield* withJobInput(keys, value)
        }
        tableKinds.set(kind, tableKinds.get(kind) ?? false)
      } catch (error) {
        if (!isMissingTable(error)) throw error
      }
    }
  }
  return tableKinds
}

/** In the order in which messages move, so that one that advances during the scan is met again. */
const states = ['blocked', 'delayed', 'ready', 'in-flight', 'dead'] as const

async function* queuedValues(
  scan: Scan,
  queues: QueueStore,
  recordedNames: readonly string[],
): ReturnType<StoredValues> {
  const { admin } = queues
  for (const queue of new Set([...recordedNames, ...((await admin?.names()) ?? [])])) {
    if (admin === undefined) {
      await queues.declare(queue, {})
      const { ready, delayed, inFlight, blocked, dead } = await queues.stats(queue)
      const count = ready + delayed + inFlight + blocked + dead
      if (count > 0)
        scan.unchecked('queue', `"${queue}" has ${count} messages, which its broker cannot list`)
      continue
    }
    for (const state of states) {
      let after: string | undefined
      do {
        const page = await admin.list(queue, { state, after, limit: 100 })
        for (const { message, reason } of page.messages) {
          yield {
            place: ['queue', baseQueueName(queue), message.id, message.key ?? ''],
            stored: message.body,
          }
          if (reason !== undefined)
            yield { place: ['reason', baseQueueName(queue)], stored: reason }
        }
        after = page.next
      } while (after !== undefined)
    }
  }
}

async function* loggedValues(logs: LogStore, names: readonly string[]): ReturnType<StoredValues> {
  for (const log of names) {
    const { partitions } = await logs.declare(log, {})
    for (let partition = 0; partition < partitions; partition += 1) {
      const end = (await logs.read(log, partition, 'newest', { limit: 1 })).next
      for (let after = 'oldest'; after === 'oldest' || after < end;) {
        const { entries, next } = await logs.read(log, partition, after, { limit: 100 })
        for (const { id, key = '', body } of entries)
          yield { place: ['log', log, id, key], stored: body }
        if (next === after) break
        after = next
      }
    }
  }
}
