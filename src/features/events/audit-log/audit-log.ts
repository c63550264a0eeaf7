/**
 * A tamper-evident audit log. Entries are appended in your own transaction, and a hash chain reveals later changes.
 *
 * `verify` detects changed, missing, added and reordered entries, unless the person who changed them had one of the node's
 * secrets. It needs a checkpoint that you store elsewhere to detect a log that was emptied or restored from a backup, or a
 * recomputed chain on a node without `secrets`.
 *
 * Other writers of the log wait from `append` until your transaction ends, so append last.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireNode,
  requireOptions,
  requirePage,
  requireText,
  shownType,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode, Page, Waiting } from '../../../core/ports/node.ts'
import type {
  Joined,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { isReplay } from '../../../core/runtime/lifecycle/calls/replay.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import {
  createDatabaseIdentity,
  type DatabaseIdentity,
  type LocatedWrite,
} from '../../../core/sql/database-identity/database-identity.ts'
import {
  loadStoredId,
  otherDatabaseError,
  type StoredId,
} from '../../../core/sql/database-identity/stored-id.ts'
import { join } from '../../../core/sql/join/join.ts'
import { createToolPart } from '../../coordination/ids/tool-part.ts'
import {
  auditLogSchema,
  ensureIdentity,
  type Head,
  insertRow,
  lockHead,
  readEnds,
  readRows,
  upsertHead,
} from './audit-table.ts'
import { createHashChain } from './hash-chain.ts'

export interface AuditLog {
  /**
   * Adds the entry if your transaction commits. `tx` must belong to the node's `database`, which is checked from `node.start()` on.
   * @param entry 1 to 100 fields, and at most 65_536 characters as JSON.
   */
  append<Tx extends Transaction>(tx: Tx, entry: Readonly<Record<string, string>>): Joined<Tx, void>
  /** Lists the entries, oldest first, without verifying the chain. `after` is an entry's `number` as a string. */
  list(page?: Page): AsyncIterable<AuditEntry>
  /** Verifies the whole log. `atLeast` is the `checkpoint` of an earlier result, which the log must still contain. */
  verify(options?: Waiting & { readonly atLeast?: string | undefined }): Promise<AuditVerdict>
}

export interface AuditEntry {
  /** The sequence number, which starts at 1 and has no gaps. */
  readonly number: number
  readonly at: Date
  readonly entry: Readonly<Record<string, string>>
}

export interface AuditVerdict {
  /** The number of consecutive valid entries, counted from the first. */
  readonly entries: number
  /** The number of the first entry that is wrong or missing. */
  readonly brokenAt?: number
  /** Present if the log is intact and not empty. Store it outside this database, and pass it as `atLeast`. */
  readonly checkpoint?: string
}

const entryLengthMax = 65_536

const pageNames = optionNames<Page>({ after: true, limit: true, signal: true })

const verifyNames = optionNames<NonNullable<Parameters<AuditLog['verify']>[0]>>(
  { atLeast: true, signal: true },
  { checkpoint: 'atLeast' },
)

/**
 * Defines a tamper-evident audit log in the node's `database`.
 *
 * Entries commit with your transaction and form a hash chain. `verify` detects changed, missing, added and reordered
 * entries. Other writers of the log wait from `append` until your transaction ends, so append last.
 *
 * @example
 * const refunds = auditLog(node, 'refunds')
 * await node.start()
 * await refunds.append(tx, { by: 'ada', order: order.id })
 */
export function auditLog(node: HoldfastNode, name: string): AuditLog {
  requireNode(node)
  requireText('name of the audit log', name, 100)
  const path = `${node.namespace}/${name}`
  const identity = createDatabaseIdentity(node, {
    subject: `append() of audit log "${name}"`,
    table: 'holdfast_audit_head',
    open: () => node.port('database'),
  })
  let stored: StoredId | undefined
  async function start(): Promise<void> {
    const database = await node.port('database')
    await ensureSchema(node, database, auditLogSchema)
    // In MariaDB, writers that wait for a first insertion deadlock when it rolls back.
    const { head } = await readEnds(database, path)
    if (head.number === 0) await database.run(upsertHead(database.dialect, path))
    await identity.locate()
    stored = await loadStoredId(node, database, node.signal, ensureIdentity)
  }
  return node.part('audit-log', name, {}, () =>
    createToolPart(
      `audit log "${name}"`,
      (requireOpen) => createAuditLog(node, name, path, requireOpen, identity, () => stored),
      start,
    ),
  )
}

function createAuditLog(
  node: HoldfastNode,
  name: string,
  path: string,
  requireOpen: () => void,
  identity: DatabaseIdentity,
  getStoredId: () => StoredId | undefined,
): AuditLog {
  const chain = createHashChain(node.encryption, path)
  /** The lock on the head does not order the appends of one transaction. */
  const appending = new WeakMap<Transaction, Promise<void>>()
  const subject = `a read of audit log "${name}"`
  const read = <Result>(
    signal: AbortSignal | undefined,
    work: () => Promise<Result>,
  ): Promise<Result> => limitCall(node.runtime, { subject, signal, outcome: 'not-applied' }, work)
  async function openDatabase(): Promise<DatabaseStore> {
    await node.nameClaims?.claim('audit-log', name)
    return node.port('database')
  }
  const consequence = `so verify() of audit log "${name}" would not see the entry`

  /**
   * Locks the head of the chain, and inserts the entry after it. It is synchronous if the transaction is.
   *
   * An entry cannot be deleted, so it must not go into another database than the node's. If the transaction's location
   * is not known yet, `insert` stops and returns it. `check` then verifies it, and writes again with `isChecked`.
   */
  function write(tx: Transaction, text: string, isChecked = false): void | Promise<void> {
    function* insert(dialect: SqlDialect): TransactionPart<LocatedWrite | undefined> {
      const { location, ...head } = yield* lockHead(dialect, path)
      const stored = getStoredId()
      if (stored && !isChecked && !identity.accepts(location))
        return { dialect, location, refusal: () => otherDatabaseError(dialect, consequence) }
      const { row, link } = chain.extend(head, Math.round(node.runtime.clock.wallMs()), text)
      const isInserted = yield* insertRow(path, row, link, stored?.id)
      if (stored && !isInserted) throw stored.mismatch(consequence)
      return undefined
    }
    function check(unknown: LocatedWrite | undefined): void | Promise<void> {
      if (unknown === undefined) return
      const again = () => write(tx, text, true)
      const checked = identity.require(tx, unknown)
      return checked instanceof Promise ? checked.then(again) : again()
    }
    const found: LocatedWrite | undefined | Promise<LocatedWrite | undefined> = join(
      tx,
      insert,
      node.databaseSchema,
    )
    return found instanceof Promise ? found.then(check) : check(found)
  }

  return {
    append<Tx extends Transaction>(tx: Tx, entry: Readonly<Record<string, string>>) {
      requireOpen()
      node.nameClaims?.assert('audit-log', name)
      const text = encodeEntry(entry)
      // A replayed transaction has appended this entry before. The empty `join` gives a result of the right kind.
      const isRepeated = isReplay(tx)
      const run = () => (isRepeated ? join(tx, function* () {}) : write(tx, text))
      // After a failure the caller rolls back, so queued appends must not run outside the transaction.
      const written: unknown = appending.get(tx)?.then(run) ?? run()
      if (written instanceof Promise) {
        const forget = (): void => {
          if (appending.get(tx) === written) appending.delete(tx)
        }
        appending.set(tx, written)
        written.then(forget, forget)
      }
      return written as Joined<Tx, void>
    },
    async *list(page) {
      requirePage(page)
      checkOptionNames(node, `list() of audit log "${name}"`, page, pageNames)
      const after = Number(page?.after ?? 0)
      requireInteger('after', after, 0, Number.MAX_SAFE_INTEGER)
      let remaining = page?.limit ?? Number.POSITIVE_INFINITY
      const database = await read(page?.signal, openDatabase)
      const rows = readRows(database, path, after)[Symbol.asyncIterator]()
      for (;;) {
        const { done, value: row } = await read(page?.signal, () => rows.next())
        if (done) return
        yield { number: row.number, at: new Date(row.at), entry: JSON.parse(chain.decrypt(row)) }
        remaining -= 1
        if (remaining === 0) return
      }
    },
    async verify(options) {
      requireOptions('options of verify', options)
      checkOptionNames(node, `verify() of audit log "${name}"`, options, verifyNames)
      const verdict = await read(options?.signal, async () =>
        verifyChain(node, await openDatabase(), path, options ?? {}),
      )
      const { brokenAt } = verdict
      if (brokenAt !== undefined) node.observer.event('auditLogBroken', { name, brokenAt })
      return verdict
    },
  }
}

async function verifyChain(
  node: HoldfastNode,
  database: DatabaseStore,
  path: string,
  { atLeast, signal }: NonNullable<Parameters<AuditLog['verify']>[0]>,
): Promise<AuditVerdict> {
  const required = atLeast === undefined ? 0 : parseCheckpoint(atLeast)
  const chain = createHashChain(node.encryption, path)
  const { head, lowest, highest } = await readEnds(database, path)
  let reached: Head = { number: 0, link: '' }
  let checkpoint: string | undefined
  const broken = (): AuditVerdict => ({ entries: reached.number, brokenAt: reached.number + 1 })
  if (lowest !== 1) return broken()
  for await (const row of readRows(database, path, 0)) {
    signal?.throwIfAborted() // the caller has left
    if (row.number > highest) break // appended since the head was read
    const next = chain.verifyNext(reached, row)
    checkpoint = `${row.number}.${row.proof}`
    const contradictsCheckpoint = row.number === required && checkpoint !== atLeast
    if (next === undefined || contradictsCheckpoint) return broken()
    reached = next
  }
  const endsAtHead = reached.number === head.number && reached.link === head.link
  if (!endsAtHead || reached.number < required) return broken()
  return { entries: reached.number, ...(checkpoint !== undefined && { checkpoint }) }
}

function parseCheckpoint(checkpoint: string): number {
  const match = typeof checkpoint === 'string' && /^([1-9]\d{0,14})\.[0-9a-f]{64}$/.exec(checkpoint)
  if (match) return Number(match[1])
  throw new InvalidArgumentError(
    `atLeast is ${shownValue(checkpoint)}; expected the checkpoint of an earlier verify()`,
  )
}

function encodeEntry(entry: Readonly<Record<string, string>>): string {
  if (typeof entry !== 'object' || entry === null || Array.isArray(entry))
    throw new InvalidArgumentError(`entry is ${shownType(entry)}; expected an object`)
  const fields = Object.entries(entry)
  requireInteger('number of fields of the entry', fields.length, 1, 100)
  for (const [field, value] of fields) {
    requireLength(`field ${shownValue(field)} of the entry`, value, entryLengthMax)
  }
  const text = JSON.stringify(Object.fromEntries(fields))
  requireLength('entry, as JSON', text, entryLengthMax)
  return text
}
