/**
 * A projection (the query side of CQRS) keeps your tables up to date with the events of an aggregate.
 *
 * Each event takes effect once, in order for its key, and the events of a command take effect together. A failing event stops
 * the projection and is never skipped. `apply` can run again after a rollback, so it must have no effects outside `tx`.
 */

import { type ClosedError, ConfigurationError, InvalidArgumentError } from '../../../errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
  shownValue,
} from '../../../ports/arguments.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../../ports/options/option-names.ts'
import { checkSignalOption } from '../../../ports/options/signal-option.ts'
import type { Database } from '../../../ports/transaction.ts'
import { type LeaseHolder, leaseHolder } from '../../../primitives/lease/lease-holder.ts'
import { runWithLease } from '../../../primitives/lease/leased-loop.ts'
import { trackCalls } from '../../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../runtime/lifecycle/outage.ts'
import { subscribers } from '../../../runtime/notifier.ts'
import { settledWithin } from '../../../runtime/sleep.ts'
import { type Aggregate, getEventStore } from '../aggregate.ts'
import { supportedDialect } from '../event-store.ts'
import type { ReadModelTables } from './checkpoint-table.ts'
import { createCrashGuard } from './crash-guard.ts'
import { createPositionWaiter } from './position-waits.ts'
import { type Projector, rebuild, runProjector } from './projector.ts'
import { createReadModel, type ReadModelOptions } from './read-model.ts'

export interface ProjectionOptions<Tx, State, Event, Table extends string = never> {
  /** The aggregate whose events are applied. */
  readonly from: Aggregate<State, Event>
  /** `postgres(pool)` or `sqlite(connection)`. It may be another database than that of the events. */
  readonly into: Database<Tx>
  /**
   * All tables that `apply` writes. They are created at the first start and replaced by `rebuild`, which refuses a table
   * that another projection also writes.
   */
  readonly tables?: ReadModelTables<Table>
  /** Applies one event inside `tx`; synchronous on SQLite. Use the names in `tables`, which differ during a rebuild. */
  readonly apply: (
    tx: Tx,
    event: Event,
    key: string,
    tables: Readonly<Record<Table, string>>,
  ) => unknown
  /**
   * The version of `tables` and `apply`. A process updates only a read model of its own version. 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly version?: number
  /**
   * The lease: how long after a crash or stall of the projecting process another takes over. 1_000 to 86_400_000.
   * @defaultValue 10_000
   */
  readonly ttlMs?: number
  /** The former name of this projection. It continues from that checkpoint, if there is one. */
  readonly renamedFrom?: string
}

export interface Projection extends Running {
  /**
   * Returns when the read model includes this position.
   * @param options `timeoutMs`: 1 to 86_400_000. Default 30_000; then it throws `deadline-exceeded`.
   */
  wait(position: string, options?: { readonly timeoutMs?: number } & Waiting): Promise<void>
  /**
   * Replays all events into new tables and swaps them in, or resumes an unfinished rebuild of the same version. The new
   * tables inherit indexes and grants. Rows that `apply` does not write are lost.
   * @throws `configuration`: it would drop or change a table that is not its own. Nothing has changed.
   */
  rebuild(options?: Waiting): Promise<void>
}

/** With the suffix of a rebuild it stays within the 63 characters of Postgres. */
const tableName = /^[a-z][a-z0-9_]{0,39}$/

const projectionNames = optionNames<ProjectionOptions<unknown, unknown, unknown>>(
  {
    from: true,
    into: true,
    tables: true,
    apply: true,
    version: true,
    ttlMs: true,
    renamedFrom: true,
  },
  { handle: 'apply', handler: 'apply' },
)

const waitNames = optionNames<NonNullable<Parameters<Projection['wait']>[1]>>({
  timeoutMs: true,
  signal: true,
})

/**
 * Defines a projection: a CQRS read model that follows the events of an aggregate.
 *
 * After `node.start()`, one process applies the events. Each takes effect once, because the checkpoint moves in the
 * same transaction.
 *
 * @example
 * const accounts = aggregate(node, 'account', { initial: 0, apply: (sum, event: { cents: number }) => sum + event.cents })
 * projection(node, 'statement', {
 *   from: accounts,
 *   into: postgres(pool),
 *   tables: { line: (name) => `CREATE TABLE ${name} (owner text, cents int)` },
 *   apply: (tx, { cents }, owner, { line }) => tx.query(`INSERT INTO ${line} VALUES ($1, $2)`, [owner, cents]),
 * })
 */
export function projection<Tx, State, Event, Table extends string = never>(
  node: HoldfastNode,
  name: string,
  options: ProjectionOptions<Tx, State, Event, Table>,
): Projection {
  requireNode(node)
  requireText('name of the projection', name, 100)
  const subject = `the projection "${name}"`
  requireObject(`options of ${subject}`, options, ['from', 'into', 'apply'])
  checkOptionNames(node, subject, options, projectionNames)
  const { from, into, apply, tables = {}, version = 1, ttlMs = 10_000, renamedFrom } = options
  const store = getEventStore(`from of ${subject}`, from)
  if (typeof into?.session !== 'function') {
    throw new InvalidArgumentError(
      `into of ${subject} is ${shownValue(into)}; expected postgres(pool) or sqlite(connection)`,
    )
  }
  const dialect = supportedDialect(`into of ${subject}`, into.dialect)
  requireFunction(`apply of ${subject}`, apply)
  requireInteger(`version of ${subject}`, version, 1, 1_000_000)
  requireInteger(`ttlMs of ${subject}`, ttlMs, 1_000, 86_400_000)
  if (renamedFrom !== undefined) requireText(`renamedFrom of ${subject}`, renamedFrom, 100)
  requireOptions(`tables of ${subject}`, tables)
  for (const [table, create] of Object.entries(tables)) {
    requireFunction(`${shownValue(table)} in tables of ${subject}`, create)
    if (tableName.test(table)) continue
    throw new InvalidArgumentError(
      `tables of ${subject} has ${shownValue(table)}; expected up to 40 of a-z, 0-9 and _, a letter first`,
    )
  }
  const path = `${node.namespace}/${name}`
  const formerPath = renamedFrom && `${node.namespace}/${renamedFrom}`
  const definition = { path, formerPath, store, into, dialect, apply, tables, version, ttlMs }
  return node.part('projection', name, options, () => createProjectionPart(node, name, definition))
}

function createProjectionPart<Tx, Event>(
  node: HoldfastNode,
  name: string,
  definition: Omit<ReadModelOptions<Tx, Event>, 'aborted'>,
): Projection & Part {
  const { runtime, observer } = node
  const { store, version, ttlMs } = definition
  const calls = trackCalls(node, `the projection "${name}"`)
  const lifecycle = createLifecycle(`the projection "${name}"`, {
    drain(drainMs) {
      unpublish?.()
      return Promise.all([
        calls.drain(drainMs),
        following && settledWithin(runtime.timers, drainMs, following),
      ])
    },
    close: (reason) => leases?.close(reason as ClosedError),
  })
  const stopped = lifecycle.stopping
  const task = `projection "${name}"`
  const health = trackOutage(node, {
    task,
    fields: { projection: name },
    failedEvent: 'projectionFailed',
    signal: stopped,
  })
  const model = createReadModel(node, { ...definition, aborted: lifecycle.signal })
  const guard = createCrashGuard(node, task, model.crashMarks, stopped)
  const progress = subscribers<number>()
  const projector = {
    node,
    name,
    version,
    ttlMs,
    store,
    model,
    stopped,
    health,
    onAdvanced: progress.notify,
  }
  const waitForPosition = createPositionWaiter(projector, progress)
  let leases: LeaseHolder | undefined
  let following: Promise<void> | undefined
  let unpublish: (() => void) | undefined

  return {
    async wait(position, options = {}) {
      if (typeof position !== 'string' || !/^\d{1,18}$/.test(position)) {
        throw new InvalidArgumentError(
          `position is ${shownValue(position)}; expected one that run() returned`,
        )
      }
      requireOptions('options', options)
      checkOptionNames(node, `wait() of ${task}`, options, waitNames)
      const { timeoutMs = 30_000, signal } = options
      requireInteger('timeoutMs', timeoutMs, 1, 86_400_000)
      stopped.throwIfAborted()
      await waitForPosition(position, timeoutMs, signal)
    },
    async rebuild(options = {}) {
      requireOptions('options', options)
      checkSignalOption(node, `rebuild() of ${task}`, options)
      if (Object.keys(definition.tables).length === 0) {
        throw new ConfigurationError(
          `the projection "${name}" has no tables; expected that option for a rebuild`,
        )
      }
      stopped.throwIfAborted()
      await rebuild(projector, calls, options.signal)
    },
    role: 'worker',
    ...lifecycle.running,
    signal: stopped,
    async start() {
      await store.open()
      await model.checkpoints()
      leases ??= leaseHolder(runtime, await node.port('leases'), { ttlMs, observer })
      if (stopped.aborted) return
      unpublish ??= observer.snapshot(`projections/${name}`, () => readStatus(projector))
      following ??= runWithLease(runtime, {
        leases,
        name: `projection/${name}/${version}`,
        signal: stopped,
        label: 'projection',
        work: (isHeld, onProgress) =>
          guard((guarded) => runProjector(projector, isHeld, onProgress, guarded)),
        onError: (error, retryMs) => health.failed(error, { retryMs }),
      })
    },
  }
}

async function readStatus({ model }: Projector): Promise<object> {
  const { live, next } = await model.checkpoints()
  return { version: live.version, checkpoint: live.position, rebuiltUpTo: next?.position }
}
