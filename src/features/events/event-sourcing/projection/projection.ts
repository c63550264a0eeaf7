/**
 * A projection (the query side of CQRS) keeps your tables up to date with the events of aggregates.
 *
 * Each event takes effect once, in order for its key, and the events of a command take effect together. A failing event stops
 * the projection or its key, and is never dropped. `apply` can run again after a rollback, so it must have no effects outside `tx`.
 */

import {
  type ClosedError,
  ConfigurationError,
  InvalidArgumentError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../../core/options/signal-option.ts'
import type { HoldfastNode, Part } from '../../../../core/ports/node.ts'
import { type LeaseHolder, leaseHolder } from '../../../../core/primitives/lease/lease-holder.ts'
import { runWithLease } from '../../../../core/primitives/lease/leased-loop.ts'
import { limitCall } from '../../../../core/runtime/lifecycle/calls/call-limit.ts'
import {
  type RunningCalls,
  trackCalls,
} from '../../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { anySignal } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { subscribers } from '../../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import { type Aggregate, getEventStore } from '../aggregate.ts'
import { dropAbandonedRebuilds } from './abandoned-rebuilds.ts'
import { catchUpKey, type Projector, readSettled } from './applier.ts'
import type { Source } from './batches.ts'
import type { Checkpoint } from './checkpoint-table.ts'
import { createCrashGuard } from './crash-guard.ts'
import { canErase, cannotEraseError } from './erasures.ts'
import { findParked, type StreamName } from './parked-keys.ts'
import { createPositionWaiter } from './position-waits.ts'
import { presenceLease, runProjector, workLease } from './projector.ts'
import { createReadModel, type ReadModelOptions } from './read-model.ts'
import { rebuildNow } from './rebuild.ts'
import { readSection, toParkedKey, watchLag } from './status.ts'
import type {
  AggregateList,
  CombinedProjectionOptions,
  ParkOptions,
  Projection,
  ProjectionOptions,
} from './types.ts'

/** With the suffixes of a rebuild it stays within the 63 characters of Postgres. */
const tableName = /^[a-z][a-z0-9_]{0,39}$/
const sourcesMax = 32

const projectionNames = optionNames<ProjectionOptions<unknown, unknown, unknown>>(
  {
    from: true,
    into: true,
    tables: true,
    apply: true,
    erase: true,
    onFailure: true,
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

const parkNames = optionNames<ParkOptions>({ aggregate: true, signal: true })

/**
 * Defines a projection: a CQRS read model that follows the events of one aggregate, or of several.
 *
 * After `node.start()`, one process applies the events. Each takes effect once, because the checkpoint moves in the
 * same transaction. A higher `version` rebuilds the read model, without sending its jobs and messages again.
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
export function projection<Tx, From extends AggregateList, Table extends string = never>(
  node: HoldfastNode,
  name: string,
  options: CombinedProjectionOptions<Tx, From, Table>,
): Projection
export function projection<Tx, State, Event, Table extends string = never>(
  node: HoldfastNode,
  name: string,
  options: ProjectionOptions<Tx, State, Event, Table>,
): Projection
export function projection<Tx>(node: HoldfastNode, name: string, given: object): Projection {
  const options = given as ProjectionOptions<Tx, unknown, unknown, string>
  requireNode(node)
  requireText('name of the projection', name, 100)
  const subject = `the projection "${name}"`
  requireObject(`options of ${subject}`, options, ['from', 'into', 'apply'])
  checkOptionNames(node, subject, options, projectionNames)
  const { into, apply, erase, tables = {}, version = 1, ttlMs = 10_000 } = options
  const { renamedFrom, onFailure = 'block' } = options
  const sources = getSources(`from of ${subject}`, options.from)
  if (typeof into?.session !== 'function') {
    throw new InvalidArgumentError(
      `into of ${subject} is ${shownValue(into)}; expected postgres(pool), mysql(pool), mariadb(pool) or sqlite(connection)`,
    )
  }
  requireFunction(`apply of ${subject}`, apply)
  if (erase !== undefined) requireFunction(`erase of ${subject}`, erase)
  requireOneOf(`onFailure of ${subject}`, onFailure, ['block', 'park'])
  requireInteger(`version of ${subject}`, version, 1, 1_000_000)
  requireInteger(`ttlMs of ${subject}`, ttlMs, 1_000, 86_400_000)
  if (renamedFrom !== undefined && renamedFrom !== false)
    requireText(`renamedFrom of ${subject}`, renamedFrom, 100)
  requireOptions(`tables of ${subject}`, tables)
  for (const [table, create] of Object.entries(tables)) {
    requireFunction(`${shownValue(table)} in tables of ${subject}`, create)
    if (tableName.test(table)) continue
    throw new InvalidArgumentError(
      `tables of ${subject} has ${shownValue(table)}; expected up to 40 of a-z, 0-9 and _, a letter first`,
    )
  }
  const definition: ReadModelOptions<Tx> = {
    path: `${node.namespace}/${name}`,
    formerPath: renamedFrom && `${node.namespace}/${renamedFrom}`,
    sources,
    aggregates: sources.map((source) => source.name),
    into,
    dialect: into.dialect,
    apply,
    ...(erase && { erase }),
    tables,
    version,
    ttlMs,
  }
  return node.part('projection', name, options, () =>
    createProjectionPart(node, name, definition, onFailure === 'park'),
  )
}

function getSources(subject: string, from: Aggregate<unknown, unknown>): readonly Source[] {
  if (!Array.isArray(from)) return [getEventStore(subject, from)]
  const sources = Array.from(from, (item) => getEventStore(`an item in ${subject}`, item))
  const names = sources.map(({ name }) => name)
  if (names.length > 0 && names.length <= sourcesMax && new Set(names).size === names.length)
    return sources
  throw new InvalidArgumentError(
    `${subject} is [${names.join(', ')}]; expected 1 to ${sourcesMax} aggregates with different names`,
  )
}

function createProjectionPart<Tx>(
  node: HoldfastNode,
  name: string,
  definition: ReadModelOptions<Tx>,
  parksFailures: boolean,
): Projection & Part {
  const { runtime, observer } = node
  const { sources, version, ttlMs } = definition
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
  const model = createReadModel(node, name, definition, lifecycle.signal)
  const guard = createCrashGuard(node, task, model.crashMarks, stopped)
  const projector: Projector = {
    node,
    name,
    version,
    ttlMs,
    hasTables: Object.keys(definition.tables).length > 0,
    canErase: canErase(definition),
    parksFailures,
    sources,
    model,
    stopped,
    health,
    progress: subscribers<Checkpoint>(),
    failures: new Map(),
  }
  function requireErasable(): void {
    if (!projector.canErase && !stopped.aborted) throw cannotEraseError(name)
  }
  for (const source of sources) source.erasureChecks.add(requireErasable)
  const waitForPosition = createPositionWaiter(projector)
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
      if (!projector.hasTables) {
        throw new ConfigurationError(
          `the projection "${name}" has no tables; expected that option for a rebuild`,
        )
      }
      stopped.throwIfAborted()
      await rebuildNow(projector, calls, options.signal)
    },
    ...createParking(projector, calls),
    role: 'worker',
    ...lifecycle.running,
    signal: stopped,
    async start() {
      for (const source of sources) await source.open()
      const { next } = await model.checkpoints()
      const store = await node.port('leases')
      leases ??= leaseHolder(runtime, store, { ttlMs, observer })
      if (stopped.aborted || following !== undefined) return
      unpublish = observer.snapshot(`projections/${name}`, () => readSection(projector))
      const loop = { leases, signal: stopped, label: 'projection' }
      // One process of this version holds the work lease, and applies the events.
      following = runWithLease(runtime, {
        ...loop,
        name: workLease(name, version),
        work: (isHeld, onProgress) =>
          guard((guarded) =>
            runProjector(projector, { leases: store, guarded, isHeld, onProgress }),
          ),
        onError: (error, retryMs) => health.failed(error, { retryMs }),
      })
      // The presence lease shows that this version is still deployed. Its holder also watches the lag and cleans up.
      void runWithLease(runtime, {
        ...loop,
        name: presenceLease(projector, version),
        retryMsMax: 1_000,
        async work(isHeld) {
          await Promise.all([
            watchLag(projector, isHeld),
            dropAbandonedRebuilds(projector, { leases: store, isHeld }, next),
          ])
        },
        onError() {}, // only the lease store can fail here, and the other loop reports that
      })
    },
  }
}

function createParking(
  projector: Projector,
  calls: RunningCalls,
): Pick<Projection, 'park' | 'resume' | 'parked'> {
  const { node, name, version, sources, model, stopped } = projector
  const subjectOf = (method: string): string => `${method}() of projection "${name}"`

  function requireStream(subject: string, key: string, options: ParkOptions): StreamName {
    requireText(`key of ${subject}`, key, 200)
    if (key.includes('\0'))
      throw new InvalidArgumentError(`key of ${subject} has a NUL character; expected none`)
    requireOptions('options', options)
    checkOptionNames(node, subject, options, parkNames)
    const names = sources.map((source) => source.name)
    const { aggregate = names.length === 1 ? names[0] : undefined } = options
    requireOneOf(`aggregate of ${subject}`, aggregate, names)
    return { aggregate: String(aggregate), key }
  }

  function call<Result>(
    subject: string,
    signal: AbortSignal | undefined,
    outcome: 'not-applied' | 'unknown',
    work: () => Promise<Result>,
  ): Promise<Result> {
    stopped.throwIfAborted()
    return limitCall(node.runtime, { subject, signal, outcome }, () => calls.run(work))
  }

  return {
    async park(key, options = {}) {
      const stream = requireStream(subjectOf('park'), key, options)
      await call(subjectOf('park'), options.signal, 'unknown', async () => {
        await readSettled(projector)
        await model.park(stream)
      })
    },
    async resume(key, options = {}) {
      const stream = requireStream(subjectOf('resume'), key, options)
      const { signal } = options
      await call(subjectOf('resume'), signal, 'unknown', async () => {
        const { live } = await readSettled(projector)
        const row = findParked(await model.parked(), 'live', stream)
        if (row === undefined) return
        if (!model.isOwn(live) || row.generation !== live.generation) {
          throw new UnavailableError(
            `the read model of "${name}" is not yet of version ${version}; resume ${key} after its rebuild, or in a process of version ${live.version}`,
          )
        }
        await catchUpKey(projector, row, signal ? anySignal([stopped, signal]) : stopped)
      })
    },
    async parked(options = {}) {
      requireOptions('options', options)
      checkSignalOption(node, subjectOf('parked'), options)
      return call(subjectOf('parked'), options.signal, 'not-applied', async () => {
        await model.checkpoints()
        return (await model.parked()).filter(({ role }) => role === 'live').map(toParkedKey)
      })
    },
  }
}
