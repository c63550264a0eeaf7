/**
 * Implements `attempt.keep`: stores responses in the user's transactions, finds them for later attempts, and deletes them when
 * they expire.
 *
 * The record of a key and the user's transaction do not commit together, and an attempt that has lost its lease may still
 * commit. The row in `holdfast_answer` decides between attempts: a key and request have one row, and the first to commit it
 * wins.
 *
 * For example, attempt 1 stalls before it calls `keep`, and attempt 2 takes over and is refused. If only the record of the key
 * got that refusal, attempt 1 could still commit the effect. So `settle` first inserts the refusal as the row. Either that
 * succeeds, and `keep` makes attempt 1 roll back, or the row of attempt 1 exists, and its response replaces the refusal.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Joined, Transaction, TransactionPart } from '../../../core/ports/transaction.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { createDatabaseIdentity } from '../../../core/sql/database-identity/database-identity.ts'
import { isMissingTable } from '../../../core/sql/join/join.ts'
import { databaseOf, runWhenFree } from '../../../core/sql/leased-row/leased-row.ts'
import type { LeasedRow } from '../../../core/sql/leased-row/types.ts'
import type { Serializer } from '../../../core/values/serializer.ts'
import type { KeyAttempt } from './key-attempt.ts'
import type { StoredResponse } from './key-record.ts'
import {
  deleteExpiredResponses,
  insertOrReadResponse,
  keepResponse,
  otherDatabaseError,
  type ResponseRow,
  readResponse,
} from './response-table.ts'
import type { CommittedResponses } from './run-attempt.ts'

export interface ResponseStore extends CommittedResponses {
  keep<Tx extends Transaction, Response>(
    tx: Tx,
    id: string,
    attempt: KeyAttempt,
    response: Response,
  ): Joined<Tx, Response>
  close(): Promise<void>
}

export interface ResponseStoreOptions {
  readonly node: HoldfastNode
  readonly name: string
  /** The database of the user's transactions. Default: the node's. */
  readonly database: Driver<'database'> | undefined
  readonly values: Serializer
  /** The retention, which exceeds the time in which the request can be retried. */
  readonly keepMs: number
  readonly ttlMs: number
  /** Stops the cleanup. */
  readonly signal: AbortSignal
}

const cleanupEveryMsMax = 3_600_000

export function createResponseStore(options: ResponseStoreOptions): ResponseStore {
  const { node, name, database, values, keepMs, ttlMs, signal } = options
  const { runtime, namespace, observer, encryption } = node
  const openDriver = openOnce(async () =>
    database?.open({ runtime, namespace, observer, ports: ['database'] }),
  )
  const store = async (): Promise<DatabaseStore> =>
    (await openDriver())?.database ?? node.port('database')
  const schema = database === undefined ? node.databaseSchema : database.schema
  const identity = createDatabaseIdentity(node, {
    subject: `keep() of idempotency "${name}"`,
    table: 'holdfast_answer',
    open: store,
  })
  /** Attempts that have called `keep`. */
  const keeping = new WeakSet<KeyAttempt>()
  /**
   * Whether the database is known to hold responses: it was given as an option, or this process has called `keep`. Until then
   * the node's database may have nothing to do with this idempotency, so a statement that it rejects as invalid is no failure.
   */
  let isUsed = database !== undefined
  let isCleaning = false

  function startCleanup(): void {
    if (isCleaning) return
    isCleaning = true
    const everyMs = Math.min(keepMs / 4, cleanupEveryMsMax)
    const task = `cleanup of the answers of idempotency "${name}"`
    const loop = {
      outage: trackOutage(node, {
        task,
        fields: { name },
        failedEvent: 'answersNotForgotten',
        signal,
      }),
      backoff: { baseMs: Math.min(1_000, everyMs), capMs: everyMs },
      signal,
      stream: 'answers-forget',
      background: true,
    }
    runtime.tasks.spawn('answers-forget', () =>
      repeatUntilStopped(runtime, loop, async () => {
        await deleteExpiredResponses(await store(), runtime.clock.wallMs())
        return withJitterMs(everyMs, 0.2, runtime.random, 'answers-forget')
      }),
    )
  }

  function rowFor(id: string, { record: { request } }: KeyAttempt): ResponseRow {
    const forgetAtMs = runtime.clock.wallMs() + keepMs
    return { id: `${namespace}/${id}`, request, forgetAtMs, encryption }
  }

  function leasedRow(id: string, attempt: KeyAttempt): LeasedRow {
    const { request } = attempt.record
    const holder = {
      context: node,
      ttlMs,
      isHeld: () => attempt.isHeld(),
      store: () => (database ? store() : databaseOf(node)),
    }
    return {
      name: id,
      table: 'holdfast_answer',
      key: { id: `${namespace}/${id}`, request },
      holder,
    }
  }

  /** Each statement is a transaction of its own. `absent`: there is no database or no table, so nothing was kept there. */
  async function runStatements<Result>(
    createPart: (dialect: DatabaseStore['dialect']) => TransactionPart<Result>,
    leased: LeasedRow,
  ): Promise<Result | 'absent'> {
    if (database === undefined && !node.hasEngine('database')) return 'absent'
    const opened = await store()
    const part = createPart(opened.dialect)
    let step = part.next()
    while (!step.done) {
      const result = await runWhenFree(opened, leased, step.value).catch((error: unknown) => {
        const isForeign = !isUsed && outcomeOf(error) === 'invalid'
        if (!isForeign && !isMissingTable(error)) throw error
      })
      if (result === undefined) return 'absent'
      step = part.next(result)
    }
    return step.value
  }

  async function find(id: string, attempt: KeyAttempt): Promise<StoredResponse | undefined> {
    // The status of InnoDB, which shows the blocker, omits a transaction that takes only shared locks.
    const stored = await runStatements(
      (dialect) => readResponse(dialect, rowFor(id, attempt), 'FOR UPDATE'),
      leasedRow(id, attempt),
    )
    return stored === 'absent' ? undefined : stored
  }

  return {
    find,
    keep(tx, id, attempt, response) {
      if (database === undefined && !node.hasEngine('database')) throw otherDatabaseError()
      isUsed = true
      keeping.add(attempt)
      const onEarlierResponse = (earlier: StoredResponse): void => {
        attempt.committed = earlier
      }
      const row = {
        ...rowFor(id, attempt),
        onEarlierResponse,
        values,
        schema,
        identity,
        leased: leasedRow(id, attempt),
      }
      const kept = keepResponse(tx, row, response)
      startCleanup()
      return kept
    },
    async settle(id, attempt, response) {
      const hasKept = keeping.has(attempt)
      // The work has called `keep` and returned, so the row is this attempt's own and no other attempt can commit one.
      if (hasKept && response.kind === 'response') return undefined
      if (!hasKept && attempt.record.attempts === 1) {
        // A first attempt has no predecessor to shut out, so it writes no row. But the engine of the keys may have lost the
        // record of an earlier attempt, whose committed effect could be the cause of this error. So an error is checked against
        // the table.
        return isUsed && response.kind === 'error' ? find(id, attempt) : undefined
      }
      // Either an earlier attempt may still commit, or this one has failed after `keep` and its transaction may have committed.
      const first = await runStatements(
        (dialect) => insertOrReadResponse(dialect, rowFor(id, attempt), response),
        leasedRow(id, attempt),
      )
      if (first === 'absent') return hasKept ? 'unknown' : undefined
      startCleanup()
      return first
    },
    close: async () => (await openDriver.settled())?.close(),
  }
}
