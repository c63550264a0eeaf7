/**
 * A participant of a saga or TCC applies and undoes an effect once each, although requests arrive late, twice or out of order.
 * A marker row for each id commits in the caller's transaction, together with the effect.
 *
 * `transitions.ts` has the table of what each operation does in each state of the marker, and `locked-transition.ts`
 * follows it. This file supplies the statements, for one of three kinds of target:
 *
 * - An asynchronous transaction. The calls in it take turns, so that their savepoints do not interleave.
 * - A synchronous transaction, as on SQLite. No promise may appear, because the transaction would end before it.
 * - A `SqlDatabase` without a transaction, which `database-participant.ts` serves.
 *
 * The steps are generators so that they are written once: `runAsync` awaits what they yield, and `runSync` passes it back.
 */

import { errorText } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isRefusal,
  OutcomeUnknownError,
  type Refusal,
} from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireHandler,
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { SqlDialect, Transaction, TransactionPart } from '../../../core/ports/transaction.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackRefusalMarker } from '../../../core/runtime/lifecycle/refusal-markers.ts'
import { schemaStatements } from '../../../core/runtime/migrations/sql-statements.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { join, runPart } from '../../../core/sql/join/join.ts'
import type { StatementRunner } from '../../../core/sql/join/runner.ts'
import { statementRunner } from '../../../core/sql/join/statement-runner.ts'
import { stringifySorted } from '../../../core/values/json/text.ts'
import { bareScope } from './bare-scopes.ts'
import { databaseParticipant } from './database-participant.ts'
import { type MarkerOps, runLockedTransition, type Work } from './locked-transition.ts'
import {
  heldMs,
  isRefusedIn,
  lockMarker,
  type Marker,
  participantSchema,
  purgeMarkers,
  type Retention,
  updateMarker,
} from './marker-table.ts'
import { recentAppliesOf } from './recent-applies.ts'
import {
  inSavepoint,
  runAsync,
  runSerially,
  runSync,
  type Steps,
  withNestedCalls,
} from './savepoints.ts'
import type { Operation } from './transitions.ts'
import type { Participant, ParticipantOptions, SyncTransaction, UndoOptions } from './types.ts'

/** The key of a `MarkerHook` in the options of a call. It is for `branch`, and not public. */
export const markerHook: unique symbol = Symbol('holdfast.markerHook')

export interface MarkerHook {
  /** Gets the locked marker before anything changes. What it throws fails the call. */
  inspect?(marker: Marker): void
  /** Whitespace that is stored after the result of an `apply`. */
  readonly suffix?: string | undefined
}

/** One operation in the user's transaction. */
interface Call {
  readonly tx: Transaction
  /** Identifies the transaction where `tx` is only a wrapper of it. */
  readonly handle: NonNullable<StatementRunner['handle']> | Transaction
  readonly id: string
  readonly hook: MarkerHook | undefined
  readonly ifNotApplied: MarkerOps['ifNotApplied']
  /** The ids that this transaction has applied. To apply one of them again is a mistake of the caller, and no retry. */
  readonly recent: ReturnType<typeof recentAppliesOf> | undefined
}

const undoNames = optionNames<UndoOptions>({ ifNotApplied: true })
const dayMs = 86_400_000
const resultLengthMax = 65_536
/** On a server a purge costs a round trip, so only one call in this many makes one. */
const purgeEvery = 16
const names = optionNames<ParticipantOptions>(
  { retainMs: true, appliedRetainMs: true, database: true },
  { ttlMs: 'retainMs' },
)

/**
 * Makes the steps of a saga or TCC idempotent in your own database transaction. `apply`, `confirm` and `undo` each take
 * effect once for an id, and an `apply` that arrives after its `undo` is refused. The work of `confirm` and `undo` gets the
 * result of `apply`, if it declares a parameter without a default.
 *
 * @example
 * const stock = participant(node, 'stock')
 * await stock.apply(tx, order.id, async () => {
 *   await tx.query('UPDATE stock SET units = units - 1 WHERE sku = $1', [order.sku])
 * })
 */
export function participant(
  node: HoldfastNode,
  name: string,
  options: ParticipantOptions = {},
): Participant {
  requireNode(node)
  requireText('name of the participant', name, 99)
  requireOptions(`options of the participant "${name}"`, options)
  checkOptionNames(node, `participant "${name}"`, options, names)
  const { retainMs = 30 * dayMs, appliedRetainMs, database } = options
  if (appliedRetainMs !== undefined) {
    requireInteger(
      `appliedRetainMs of the participant "${name}"`,
      appliedRetainMs,
      1_000,
      100 * 365 * dayMs,
    )
  }
  if (database !== undefined)
    requireFunction(`database.open of the participant "${name}"`, database?.open)
  requireInteger(`retainMs of the participant "${name}"`, retainMs, 1_000, 100 * 365 * dayMs)
  const schema = database === undefined ? node.databaseSchema : database.schema
  return node.part('participant', name, options, () =>
    createParticipant(
      node,
      name,
      { retainMs, appliedRetainMs, schema },
      database,
      repeatReporter(node, name),
    ),
  )
}

/** In another transaction, a retry cannot be told from a second effect under the same id, so both are reported, at most once a minute. */
function repeatReporter({ runtime, observer }: HoldfastNode, name: string): (id: string) => void {
  let nextMs = Number.NEGATIVE_INFINITY
  return (id) => {
    const nowMs = runtime.clock.monotonicMs()
    if (nowMs < nextMs) return
    nextMs = nowMs + 60_000
    observer.event('effectSkipped', { name, id })
  }
}

export function createParticipant(
  node: HoldfastNode,
  name: string,
  { schema, ...retention }: Retention & { readonly schema?: string | undefined },
  database?: ParticipantOptions['database'],
  onRepeat?: (id: string) => void,
): Participant & Part {
  const { runtime, namespace, observer, encryption } = node
  const scope = `${namespace}/${name}`
  const wallMs = (): number => Math.round(runtime.clock.wallMs())
  const onDatabase = databaseParticipant(scope, { ...retention, wallMs }, onRepeat)
  const subject = `the participant "${name}"`
  const running = trackCalls(node, subject)
  const bare = bareScope(name, scope)
  let calls = 0

  /** Locks and reads the marker of an id. It also purges two old markers for each call, so that finished ones cannot pile up. */
  function* lock(dialect: SqlDialect, id: string): TransactionPart<Marker> {
    yield* bare.convertIn(dialect)
    const nowMs = wallMs()
    const every = dialect === 'sqlite' ? 1 : purgeEvery
    const isPurgeDue = calls % every === 0
    calls += 1
    if (isPurgeDue) {
      // The purge's read fixes InnoDB's snapshot, which must include the request that this one waits for.
      if (dialect === 'mysql') yield* lockMarker(dialect, { scope, id }, nowMs)
      // The first purge also covers the tries of 0.5, which are in the range of `heldMs`.
      const ranges = calls === 1 ? { ...retention, appliedOffsetMs: heldMs } : retention
      yield* purgeMarkers(scope, ranges, nowMs, 2 * every)
    }
    const marker = yield* lockMarker(dialect, { scope, id }, nowMs)
    // New markers, and those of `databaseParticipant`, have no result.
    if (marker.result === 'null') return marker
    return { ...marker, result: encryption.decrypt(String(marker.result), ['effect', scope, id]) }
  }

  /** Called for an `apply` whose marker shows that it has taken effect before. */
  function* checkRepeat(
    { id, recent }: Call,
    runner: StatementRunner,
    transactionId: string | undefined,
  ): Generator<unknown, void> {
    if (recent !== undefined && (yield* recent.has(runner, { scope, id, transactionId }))) {
      throw new InvalidArgumentError(
        `participant "${name}" got the id "${id}" twice in one transaction, and would skip the second effect; give each effect its own id, as each() does`,
      )
    }
    onRepeat?.(id)
  }

  /** Writes the new state of a locked marker. The text `null` stands for no result, and is not encrypted. */
  function writeMarker({ id, hook }: Call, runner: StatementRunner, next: Marker): unknown {
    const { state, result } = next
    const text = state === 'applied' ? result + (hook?.suffix ?? '') : result
    const stored = text === 'null' ? text : encryption.encrypt(text, ['effect', scope, id])
    const marker = { state, result: stored }
    const update = (dialect: SqlDialect) =>
      updateMarker(dialect, { scope, id }, marker, wallMs(), retention.appliedOffsetMs)
    return runPart(runner, update, schema)
  }

  /** A refusal that is thrown rolls the transaction back, and its marker must then be written again. */
  function trackRefusal({ tx, handle, id }: Call, refusal: Refusal): void {
    trackRefusalMarker([tx, handle], {
      write: (other) => rewriteRefusal(other as Transaction, id, refusal),
      isIn: (other) => join(other as Transaction, () => isRefusedIn({ scope, id }), schema),
    })
  }

  /** What `runLockedTransition` may do to the marker of this call, and how it runs the user's work. */
  function markerOps(call: Call, runner: StatementRunner, { txid }: Marker): MarkerOps {
    const { handle, id, recent, ifNotApplied } = call
    const run = runner.sync ? runSync : runAsync
    return {
      onApplied: () => recent && run(recent.add(runner, { scope, id, transactionId: txid })),
      onRepeat: () => run(checkRepeat(call, runner, txid)),
      ifNotApplied,
      guarded: (work) =>
        runner.sync
          ? runSync(inSavepoint(runner, () => requireSyncResult(name, work())))
          : runAsync(inSavepoint(runner, () => withNestedCalls(handle, work))),
      textOf: (result) => stringifySorted(`result of "${id}"`, result, resultLengthMax),
      refused: (refusal) => trackRefusal(call, refusal),
      change: (next) => writeMarker(call, runner, next),
    }
  }

  /** One `apply`, `confirm` or `undo` in the user's transaction: it locks the id's marker, and follows the transition. */
  function inTransaction(
    operation: Operation,
    tx: Transaction,
    id: string,
    work: Work,
    options?: UndoOptions & { readonly [markerHook]?: MarkerHook },
  ): unknown {
    requireText('id', id, 400)
    requireHandler(`work of participant "${name}"`, work)
    checkOptionNames(node, 'undo() of a participant', options, undoNames)
    const ifNotApplied = options?.ifNotApplied
    const hook = options?.[markerHook]
    if (ifNotApplied !== undefined) requireHandler('ifNotApplied', ifNotApplied)
    node.nameClaims?.assert('participant', name, database)

    const first = statementRunner(tx)
    const handle = first.handle ?? tx
    // A branch, which passes a hook, applies one id in each transaction, and so needs no check for repeats.
    const recent = hook === undefined ? recentAppliesOf(handle) : undefined
    const call: Call = { tx, handle, id, hook, ifNotApplied, recent }
    const lockWith = (runner: StatementRunner) =>
      runPart(runner, (dialect) => lock(dialect, id), schema)
    function transition(runner: StatementRunner, before: Marker): Steps {
      hook?.inspect?.(before)
      return runLockedTransition(operation, id, before, work, markerOps(call, runner, before))
    }

    if (first.sync) {
      const before = withTable(tx as SyncTransaction, () => lockWith(first)) as Marker
      return runSync(transition(first, before))
    }
    return running.run(() =>
      runSerially(handle, async () => {
        // The transaction may have ended while this call waited.
        const runner = statementRunner(tx)
        const before = (await lockWith(runner)) as Marker
        return runAsync(transition(runner, before))
      }),
    )
  }

  /** Records a refusal again after its transaction was rolled back. A duplicate request may have arrived in between. */
  function rewriteRefusal(tx: Transaction, id: string, refusal: Refusal): unknown {
    function* steps(): Steps {
      try {
        if (isRefusal(yield inTransaction('apply', tx, id, () => refusal))) return
      } catch (error) {
        if (isRefusal(error)) return // it was undone, which also refuses a late request
        throw error
      }
      const message = `participant "${name}" refused "${id}", but applied a concurrent request with that id`
      throw new OutcomeUnknownError(message, { cause: refusal })
    }
    return statementRunner(tx).sync ? runSync(steps()) : runAsync(steps())
  }

  /** Tells a `SqlDatabase` from a transaction. It looks at the first argument, which the compiler cannot narrow. Drizzle has a `dialect`, too. */
  const dispatch =
    (operation: Operation) =>
    (target: Partial<SqlDatabase>, id: string, work: never, options?: UndoOptions): unknown =>
      typeof target?.dialect === 'string' && typeof target.run === 'function'
        ? bare.after(target as SqlDatabase, () => onDatabase[operation](target as never, id, work))
        : inTransaction(operation, target as never, id, work, options)

  return {
    apply: dispatch('apply') as Participant['apply'],
    confirm: dispatch('confirm') as Participant['confirm'],
    undo: dispatch('undo') as Participant['undo'],
    ...createLifecycle(subject, { drain: running.drain }).running,
    async start() {
      await node.nameClaims?.claim('participant', name, database)
      const opened = await database?.open({ runtime, namespace, observer, ports: ['database'] })
      if (opened === undefined) return
      await ensureSchema(node, opened.database, participantSchema).finally(() => opened.close())
    },
  }
}

/** The first use makes the table, in the caller's transaction. */
function withTable<Result>(tx: SyncTransaction, work: () => Result): Result {
  try {
    return work()
  } catch (error) {
    if (!errorText(error).includes('no such table: holdfast_effects')) throw error
    join(tx, function* () {
      for (const text of schemaStatements(participantSchema, 'sqlite')) yield { text, values: [] }
    })
    return work()
  }
}

function requireSyncResult(name: string, result: unknown): unknown {
  // The error below is reported in place of any rejection of the promise.
  const isPromise = catchRejection(result, () => {})
  if (!isPromise) return result
  throw new InvalidArgumentError(
    `the work of participant "${name}" returned a promise; a synchronous transaction ends before it does`,
  )
}
