/**
 * Online resharding moves buckets between databases while they are read and written. It is stored as a decision, so it has one
 * outcome and resumes in another process after a crash. This file implements `begin`, `run`, `wait`, `find` and `cancel`.
 */

import {
  InvalidArgumentError,
  KeyReusedError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireList,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  toStoredReason,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { BeginOptions, Durable, DurableView, End } from '../../../core/ports/durable.ts'
import type { Part, Waiting } from '../../../core/ports/node.ts'
import { completionWaiters } from '../../../core/primitives/decision/completion-waiters.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import {
  type DecisionKind,
  requireDueTimes,
} from '../../../core/primitives/decision/decision-runner.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { adoptBroadcast } from '../broadcast/membership.ts'
import { type Placement, requirePlacement, type ShardPlacement } from '../map/placement.ts'
import { getShard, migratingNodes, type ShardMap, type ShardSet } from '../map/shard-map.ts'
import { assignRanges, isRetired, planSplit, type SplitPlan } from '../map/split-ranges.ts'
import { Controller, moverAbilities, type ReshardingState, toEnd } from './controller.ts'

export interface ReshardingInput {
  /** The databases that hold buckets afterwards. One that is left out ends up empty. */
  readonly databases: readonly string[]
  /**
   * Where the buckets go. A `byRange` with other bounds splits or merges ranges; it must cover the same keys. Any other
   * placement must have the same buckets.
   * @defaultValue the placement of the shards
   */
  readonly placement?: ShardPlacement
  /**
   * The longest time that a write waits for a move. After it, the write proceeds and the move is retried. 10 to 10_000,
   * or to half of the shards' `timeoutMs` if that is more.
   * @defaultValue 1_000
   */
  readonly pauseMaxMs?: number
  /**
   * Moves rows although a database has standbys that are disconnected, or whose progress the mover cannot see. A failover to one
   * of these can lose moved rows. The mover still waits for the others.
   * @defaultValue false
   */
  readonly ignoreUnknownStandbys?: boolean
}

export type Resharding = Durable<ReshardingInput, End>

const inputNames = optionNames<ReshardingInput>({
  databases: true,
  placement: true,
  pauseMaxMs: true,
  ignoreUnknownStandbys: true,
})

/** A started process takes a resharding sooner than this. */
const unclaimedMs = 10_000
const remindMs = 30_000

const beginNames = optionNames<BeginOptions & Waiting>({ id: true, signal: true })

export function createReshardingPart(set: ShardSet): Part & { readonly verbs: Resharding } {
  const { node, name } = set
  const { runtime } = node
  const prefix = `resharding/${name}/`
  const calls = trackCalls(node, `the shards "${name}"`)
  const lifecycle = createLifecycle(`the shards "${name}"`, {
    drain: calls.drain,
    close: (): void => waiters.close(),
  })
  const subject = `a resharding of "${name}"`
  const shared = decisionRunnerOf(node)
  /** For each awaited resharding that has no mover: when to warn next. */
  const warnAtMs = new Map<string, number>()
  const waiters = completionWaiters({ runtime, read, isLocal: () => false })

  const kind: DecisionKind<ReshardingState, End> = {
    prefix,
    concurrency: 4,
    ttlMs: 5_000,
    accepts: ({ format, needs }) =>
      !lifecycle.signal.aborted &&
      format === 1 &&
      needs.databases.every((database) => set.shards.has(database)) &&
      (needs.moverDatabases ?? []).every((database) => set.moverShards?.has(database)) &&
      needs.tables.every(
        (table) =>
          moverAbilities.includes(table) || set.tables.has(table) || set.broadcast.includes(table),
      ),
    work: (ownership) => new Controller(set, ownership, lifecycle.signal).run(),
    left: ({ key }) => waiters.onFinished(key, undefined),
  }

  async function openDecisions() {
    lifecycle.signal.throwIfAborted()
    const records = await node.port('records')
    requireDueTimes(records, 'shards')
    return decisions(runtime, records)
  }

  async function read(key: string): Promise<End | undefined> {
    const decision = await (await openDecisions()).find<ReshardingState | null, End>(key)
    if (decision?.status === 'settled' && decision.outcome)
      return toEnd(decision.outcome, decision.state)
    if (decision === undefined || decision.owner !== undefined) warnAtMs.delete(key)
    else warnIfDue(key)
    return undefined
  }

  function warnIfDue(key: string): void {
    const nowMs = runtime.clock.monotonicMs()
    const dueMs = warnAtMs.get(key) ?? nowMs + unclaimedMs
    if (nowMs < dueMs) {
      warnAtMs.set(key, dueMs)
      return
    }
    warnAtMs.set(key, nowMs + remindMs)
    node.observer.event('reshardingUnclaimed', { name, id: key.slice(prefix.length) })
  }

  async function openRunner() {
    await openDecisions()
    const instance = await shared.runner()
    instance.add(kind)
    return instance
  }

  function keyOf(id: string): string {
    requireText('id', id, 200)
    return prefix + id
  }

  const verbs: Resharding = {
    begin: (input, options?: BeginOptions & Waiting) =>
      calls.run(async () => {
        requireOptions('options', options)
        checkOptionNames(node, subject, input, inputNames)
        checkOptionNames(node, subject, options, beginNames)
        const { id = runtime.random.id('resharding'), signal } = options ?? {}
        keyOf(id)
        const [state, runner] = await limitCall(
          runtime,
          { subject, signal, outcome: 'not-applied' },
          async () => [await initialState(set, input), await openRunner()] as const,
        )
        const limit = { subject: `the resharding "${id}"`, signal, outcome: 'unknown' } as const
        const begun = await limitCall(runtime, limit, () =>
          runner.open(kind, id, () => state),
        ).catch((cause: unknown) => {
          if (outcomeOf(cause) !== 'unknown') throw cause
          throw new OutcomeUnknownError(`${limit.subject} may have begun`, {
            cause,
            details: { id },
          })
        })
        const first = begun.status === 'found' ? begun.decision.state : undefined
        if (!first?.databases || describeTarget(first) === describeTarget(state)) return { id }
        throw new KeyReusedError(
          `the id "${id}" names the resharding to ${describeTarget(first)}, not to ${describeTarget(state)}`,
        )
      }),
    async run(input, options) {
      const { id } = await verbs.begin(input, options)
      return verbs.wait(id, options).catch((cause: unknown) => {
        const message = `stopped waiting; the resharding "${id}" continues`
        throw new OutcomeUnknownError(message, { cause, details: { id } })
      })
    },
    async wait(id, options) {
      requireOptions('options', options)
      checkOptionNames(node, subject, options, beginNames)
      const key = keyOf(id)
      return waiters.wait(key, options?.signal).finally(() => warnAtMs.delete(key))
    },
    async find(id) {
      const key = keyOf(id)
      const decision = await (await openDecisions()).find<ReshardingState | null, End>(key)
      if (decision === undefined) return undefined
      const { state, outcome, status } = decision
      const view = { name, id, steps: state === null ? [] : [toStep(state, outcome)] }
      if (status !== 'settled' || outcome === undefined) return { ...view, status: 'running' }
      return { ...view, status: 'ended', end: toEnd(outcome, state) }
    },
    async cancel(id, givenReason) {
      const key = keyOf(id)
      const reason = toStoredReason(givenReason, 1_000)
      const end: End = { status: 'rolled-back', reason }
      const all = await openDecisions()
      // An id that has not begun is settled at once, so that a late `begin` finds it ended.
      let decided = await all.decide<unknown, End>(key, end, {
        when: (decision) => decision === undefined,
      })
      decided ??= await all.decide<unknown, End>(key, end, { followUp: true })
      return decided?.outcome.status === 'rolled-back'
    },
  }

  const start = async (): Promise<void> => (await openRunner()).start()
  return {
    verbs,
    role: 'worker',
    get isStartOptional() {
      return migratingNodes.has(node)
    },
    start,
    ...lifecycle.running,
  }
}

const describeTarget = ({ databases, placement }: ReshardingState): string =>
  placement === undefined ? String(databases) : `${databases} by ${placement}`

async function initialState(set: ShardSet, input: ReshardingInput): Promise<ReshardingState> {
  requireObject('input of the resharding', input)
  const { pauseMaxMs = 1_000, ignoreUnknownStandbys = false } = input
  requireBoolean('ignoreUnknownStandbys', ignoreUnknownStandbys)
  requireList('databases of the resharding', input.databases, 64)
  for (const name of input.databases)
    requireOneOf('a database of the resharding', name, [...set.shards.keys()])
  requireInteger('pauseMaxMs', pauseMaxMs, 10, Math.max(10_000, set.timeoutMs >> 1))
  const databases = [...new Set(input.databases)].sort()
  const placement = requirePlacement(
    'placement of the resharding',
    input.placement === undefined ? set.placement : input.placement,
  )
  const { map } = await adoptBroadcast(set)
  const { goal, split } = computeGoal(set, map, placement, databases)
  const owners = [
    ...map.owners,
    ...(split?.parents ?? []).map((parent) => map.owners[parent] ?? ''),
  ]
  const moves = (name: string, bucket: number): boolean =>
    name !== owners[bucket] && !isRetired(split ?? map.splits, bucket)
  const needed = [...new Set([...owners, ...goal])].map((name) => getShard(set, name).name)
  return {
    format: 1,
    databases,
    pauseMaxMs,
    goal: goal.map((name) => databases.indexOf(name)),
    needs: {
      databases: needed,
      tables: [...set.tables.keys(), ...set.broadcast, ...moverAbilities],
      moverDatabases: needed.filter((name) => set.moverShards?.has(name)),
    },
    ...(placement.placement !== set.placement.placement && { placement: placement.placement }),
    ...(split && { split }),
    ...(ignoreUnknownStandbys && { ignoreUnknownStandbys }),
    bucketsToMove: goal.filter(moves).length,
    bucketsMoved: 0,
    attempts: 0,
  }
}

function computeGoal(
  set: ShardSet,
  map: ShardMap,
  placement: Placement,
  databases: readonly string[],
): { readonly goal: readonly string[]; readonly split?: SplitPlan } {
  const { splits, kinds, owners } = map
  const hasItsBuckets =
    placement.placement === map.placement || splits?.placements.includes(placement.placement)
  if (hasItsBuckets) {
    if (splits) return { goal: assignRanges(splits, placement, databases, kinds) }
    return { goal: placement.assign(databases, owners) }
  }
  const ranges = set.placement.rangesFor?.(map.kinds[0] === 'integer' ? 'bigint' : 'string')
  if (ranges === undefined || placement.rangesFor === undefined) {
    throw new InvalidArgumentError(
      `placement of the resharding is ${placement.placement}; expected ${map.placement}, because only the buckets of byRange() can change`,
    )
  }
  const split = planSplit(map.splits ?? { ranges, placements: [] }, placement, map.kinds)
  return { goal: assignRanges(split, placement, databases, map.kinds), split }
}

function toStep(
  state: ReshardingState,
  outcome: End | undefined,
): DurableView<End>['steps'][number] {
  const { bucketsToMove, attempts, error, rowsCopied = 0, keyInProgress } = state
  const moved = outcome?.status === 'committed' ? bucketsToMove : state.bucketsMoved
  const name = outcome?.status === 'rolled-back' ? 'move back' : 'move'
  return {
    name,
    status: `${moved} of ${bucketsToMove} buckets moved`,
    attempts,
    rowsCopied,
    ...(keyInProgress !== undefined && { keyInProgress }),
    ...(error && { error }),
  }
}
