/**
 * The rows of transactional outboxes in the node's `database`. A row is deleted when it has been relayed, so a healthy
 * outbox has few or none.
 *
 * The table stores no status. A row with a reason is `dead`, and is stored under the outbox `NAME.dead`. Any other row is
 * `waiting` or `stuck`, by its age. Several rows can have one id, so a revision includes the row's sequence number.
 */

import { InvalidArgumentError, isHoldfastError } from '../../../../core/errors/errors.ts'
import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { restore } from '../../../../core/values/json/restore.ts'
import {
  deleteRows,
  moveRow,
  type OutboxRow,
} from '../../../../features/messaging/outbox/outbox-table.ts'
import { findLeasePrefix } from '../../../../features/messaging/outbox/relay-lease.ts'
import type { StoredMessage } from '../../../../features/messaging/outbox/stored-message.ts'
import { applyEach, applyInBatches } from '../batches.ts'
import { emptySource } from '../empty-source.ts'
import { withNamespaceFilter } from '../namespace-filter.ts'
import { applied, changed, isVerdict, pickShown, skipped, type Verdict } from '../results.ts'
import { findStore } from '../stores.ts'
import type {
  Selected,
  WorkAction,
  WorkActResult,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkFilter,
  WorkName,
  WorkPage,
  WorkQuery,
  WorkSource,
  WorkStatus,
} from '../types.ts'
import { toWorkValue } from '../values.ts'
import { countedMax, createOutboxTable, type OutboxTable, type RowFilter } from './rows.ts'

const statuses: readonly WorkStatus[] = [
  { status: 'waiting', tone: 'busy', actions: [] },
  { status: 'stuck', tone: 'bad', actions: [] },
  { status: 'dead', tone: 'bad', actions: ['retry', 'discard'] },
]

/** A relay takes over within 10 seconds and polls every 5, so a row of this age shows a fault or an overload. */
const stuckAfterMs = 60_000

export async function openOutboxSource(node: HoldfastNode): Promise<WorkSource> {
  const database = await findStore(node, 'database')
  if (database === undefined) return emptySource(statuses)
  const source = createSource(node, database, createOutboxTable(database, node.namespace))
  return withNamespaceFilter(node, 'outbox', source)
}

function decryptReason(
  { encryption, namespace }: HoldfastNode,
  name: string,
  { reason }: OutboxRow,
): string | undefined {
  if (reason === null) return undefined
  try {
    return encryption.decrypt(reason, ['reason', `${namespace}/${name}`])
  } catch (error) {
    if (isHoldfastError(error)) return `The reason cannot be read: ${error.message}`
    throw error
  }
}

function statusOf(row: OutboxRow, nowMs: number): 'dead' | 'stuck' | 'waiting' {
  if (row.reason !== null) return 'dead'
  return row.at < nowMs - stuckAfterMs ? 'stuck' : 'waiting'
}

function toEntry(node: HoldfastNode, name: string, row: OutboxRow): WorkEntry {
  const status = statusOf(row, node.runtime.clock.wallMs())
  const error = decryptReason(node, name, row)?.split('\n')[0]
  return {
    kind: 'outbox',
    name,
    id: row.id,
    status,
    revision: `${status}@${row.seq}`,
    atMs: row.at,
    summary: `to ${row.target}`,
    error,
  }
}

const payloadOf = ({ payload, types }: StoredMessage): unknown => restore(payload, types)

function toDetail(node: HoldfastNode, name: string, row: OutboxRow): WorkDetail {
  const entry = toEntry(node, name, row)
  const { id, target, message, at } = row
  const decrypt = (): StoredMessage =>
    JSON.parse(node.encryption.decrypt(message, ['outbox', name, target, id]))
  const queue = /^queue\/(.+)$/s.exec(target)?.[1]
  const isDead = entry.status === 'dead'
  const stuckNote = `It has not been relayed. Check that a started process defines the outbox and ${target}, and look for outboxRelayFailed in its log.`
  return {
    ...entry,
    actions: isDead ? ['retry', 'discard'] : [],
    facts: [
      { label: 'Written', atMs: at },
      {
        label: 'Destination',
        text: target,
        link: queue === undefined ? undefined : { kind: 'message', name: queue },
      },
    ],
    values: [
      { label: 'Payload', value: toWorkValue(() => payloadOf(decrypt())) },
      { label: 'Options', value: toWorkValue(() => decrypt().options) },
    ],
    attemptList: isDead
      ? [{ status: 'failed', error: entry.error, stack: decryptReason(node, name, row) }]
      : [],
    notes: entry.status === 'stuck' ? [stuckNote] : [],
  }
}

function createSource(node: HoldfastNode, database: DatabaseStore, table: OutboxTable): WorkSource {
  const { clock } = node.runtime
  const relays = new Relays(node, database)

  function toRowFilter(
    name: string,
    { status, fromMs = 0, toMs = Number.MAX_SAFE_INTEGER }: WorkFilter,
  ): RowFilter {
    const cutoffMs = Math.ceil(clock.wallMs() - stuckAfterMs)
    if (status === 'dead') return { name, isDead: true, fromMs, toMs }
    if (status === 'stuck')
      return { name, isDead: false, fromMs, toMs: Math.min(toMs, cutoffMs - 1) }
    return { name, isDead: false, fromMs: Math.max(fromMs, cutoffMs), toMs }
  }

  async function describeOutbox(name: string): Promise<WorkName> {
    const counts: Record<string, number> = {}
    for (const { status } of statuses)
      counts[status] = await table.count(toRowFilter(name, { status }))
    const [oldest] = await table.page({ name, isDead: false }, 0, 1)
    const facts: WorkFact[] = []
    if (oldest !== undefined)
      facts.push({ label: 'Oldest', durationMs: Math.max(0, clock.wallMs() - oldest.at) })
    facts.push(...(await relays.readFacts(name)))
    const isPartial = Object.values(counts).includes(countedMax)
    return { name, counts, isPartial, actions: [], facts }
  }

  /** The cursor is the sequence number of the last row of the previous page. */
  async function list(name: string, query: WorkQuery, isNewestFirst = false): Promise<WorkPage> {
    const { after = isNewestFirst ? '9'.repeat(15) : '0', limit } = query
    if (!/^\d{1,15}$/.test(after))
      throw new InvalidArgumentError('after is not the `next` of a page of this list')
    const page = isNewestFirst ? table.pageBefore : table.page
    const rows = await page(toRowFilter(name, query), Number(after), limit)
    const next = rows.length === limit ? String(rows.at(-1)?.seq) : undefined
    return { entries: rows.map((row) => toEntry(node, name, row)), next }
  }

  const findById = async (
    name: string,
    id: string,
    hasMessages: boolean,
  ): Promise<readonly OutboxRow[]> => [
    ...(await table.findByIds({ name, isDead: true }, [id], hasMessages)),
    ...(await table.findByIds({ name, isDead: false }, [id], hasMessages)),
  ]

  /** Retries or discards a batch of dead rows. */
  async function applyBatch(
    name: string,
    action: WorkAction,
    batch: readonly Selected[],
  ): Promise<WorkActResult> {
    const path = `${node.namespace}/${name}`
    const ids = batch.map(({ id }) => id)
    const rows = await table.findByIds({ name, isDead: true }, ids)
    const candidates = rows.map((row) => ({ ...toEntry(node, name, row), row }))
    const picks = batch.map((selected) => {
      const ofId = candidates.filter(({ id }) => id === selected.id)
      const picked =
        ofId.length > 0 ? pickShown(selected, ofId) : skipped('it is not a dead letter')
      return { id: selected.id, picked, seq: isVerdict(picked) ? 0 : Number(picked.row.seq) }
    })
    // A retry goes oldest first, so that the relay sees the rows of a key in order. A discard goes newest first, or the
    // relay would send a row that waits behind a discarded one.
    picks.sort((a, b) => (action === 'retry' ? a.seq - b.seq : b.seq - a.seq))

    async function applyTo(row: OutboxRow): Promise<Verdict> {
      const statement =
        action === 'retry'
          ? moveRow(database.dialect, `${path}.dead`, path, row, null)
          : deleteRows(database.dialect, `${path}.dead`, [row])
      return (await database.run(statement)).changed > 0 ? applied : changed()
    }

    // `applyEach` is concurrent. The chain keeps the order, and leaves the rows after a failure untouched.
    let previous: Promise<Verdict> = Promise.resolve(applied)
    const result = await applyEach(picks, ({ picked }) => {
      previous = previous.then(() => (isVerdict(picked) ? picked : applyTo(picked.row)))
      return previous
    })
    database.notify(path)
    return result
  }

  return {
    statuses,
    async names() {
      const all: WorkName[] = []
      for (const name of new Set([...(await table.names()), ...(await relays.names())]))
        all.push(await describeOutbox(name))
      return all
    },
    list: (name, query) => list(name, query),
    async find(id) {
      const entries: WorkEntry[] = []
      for (const name of await table.names())
        entries.push(...(await findById(name, id, false)).map((row) => toEntry(node, name, row)))
      return entries
    },
    async show(name, id, revision) {
      const rows = await findById(name, id, true)
      // A row keeps its number when it is retried.
      const row = rows.find(({ seq }) => revision?.endsWith(`@${seq}`)) ?? rows[0]
      return row && toDetail(node, name, row)
    },
    async act(name, action, target) {
      requireOneOf('action on an outbox', action, ['retry', 'discard'])
      return applyInBatches(target, {
        list: (query) => list(name, query, action === 'discard'),
        apply: (batch) => applyBatch(name, action, batch),
      })
    },
  }
}

/** Listing leases makes the engine scan all lease names. */
const listEveryMs = 30_000
const pagesMax = 20
const namesMax = 1_000

/** Finds the running relays of outboxes by their leases. They make an outbox without rows visible. */
class Relays {
  readonly #node: HoldfastNode
  readonly #database: DatabaseStore
  /** A name stays listed after its relay has stopped. */
  readonly #seenNames = new Set<string>()
  /** What the names of this database's relay leases start with, as `names` has last found it. */
  #prefix: string | undefined
  /** The cursor of a listing that took more than `pagesMax` pages. The next call continues there. */
  #after: string | undefined
  #nextListAtMs = 0

  constructor(node: HoldfastNode, database: DatabaseStore) {
    this.#node = node
    this.#database = database
  }

  async names(): Promise<readonly string[]> {
    this.#prefix = await findLeasePrefix(this.#node, this.#database)
    if (this.#prefix !== undefined) await this.#listLeases(this.#prefix)
    return [...this.#seenNames]
  }

  /** Call `names` first. */
  async readFacts(name: string): Promise<readonly WorkFact[]> {
    const leases = await findStore(this.#node, 'leases')
    if (leases === undefined) return []
    const holders = this.#prefix === undefined ? [] : await leases.read(this.#prefix + name)
    return [{ label: 'Relay', text: holders.length > 0 ? 'running' : 'none' }]
  }

  async #listLeases(prefix: string): Promise<void> {
    const { clock } = this.#node.runtime
    const inspection = (await findStore(this.#node, 'leases'))?.inspection
    if (inspection === undefined) return
    for (let page = 0; page < pagesMax && clock.monotonicMs() >= this.#nextListAtMs; page += 1) {
      const after = this.#after
      const { names, next } = await inspection.list(prefix, after === undefined ? {} : { after })
      for (const name of names)
        if (this.#seenNames.size < namesMax) this.#seenNames.add(name.slice(prefix.length))
      this.#after = next
      if (next === undefined) this.#nextListAtMs = clock.monotonicMs() + listEveryMs
    }
  }
}
