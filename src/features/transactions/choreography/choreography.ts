/**
 * A choreography is a saga without an orchestrator, in which services react to each other's events. This module correlates
 * those events by id, and reports transactions that do not end in time.
 *
 * Guaranteed: every id that has an event either ends, or is parked and reported. The first ending event that is read decides
 * the result, and duplicates are ignored. Not guaranteed: compensation, which is up to the services. An ending event may be in
 * flight while `overdue` is called.
 */

import { LimitExceededError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  toStoredReason,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkCallOptions } from '../../../core/options/signal-option.ts'
import type { Durable, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { completionWaiters } from '../../../core/primitives/decision/completion-waiters.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import {
  type DecisionKind,
  type DecisionRunner,
  requireDueTimes,
} from '../../../core/primitives/decision/decision-runner.ts'
import {
  createRunnerDrain,
  decisionRunnerOf,
} from '../../../core/primitives/decision/node-runner.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { Topic } from '../../messaging/topic/topic.ts'
import { publishOpenTransactions } from '../find-transactions/progress.ts'
import { claimName } from '../host/node-part.ts'
import { requireName, runOptionNames } from '../steps/transaction-options.ts'
import { trackBacklog } from './backlog.ts'
import {
  type ChoreographyState,
  choreographyListing,
  choreographyPrefix,
  runWatchdog,
  type SeenEvent,
  toChoreographyView,
  type Watchdog,
} from './watchdog.ts'

export interface ChoreographyOptions<Event> {
  /**
   * The topic of the events. The consumer group `choreography-NAME` reads it. Send the events of one id with the same
   * `key`, so that they stay in order.
   */
  readonly from: Topic<Event, never>
  /** Returns the id of the event's transaction, 1 to 200 characters, or `undefined` to ignore the event. */
  readonly id: (event: Event) => string | undefined
  /** Returns the result if the event ends its transaction. */
  readonly end: (event: Event) => 'committed' | 'rolled-back' | undefined
  /**
   * Returns the name under which `find` shows the event. 1 to 200 characters.
   * @defaultValue the id of the message
   */
  readonly step?: (event: Event) => string
  /** Time limit from reading the first event, by wall clocks. After it the transaction is parked. 1 to one year. */
  readonly timeoutMs: number
  /**
   * Called at least once after the timeout, and retried until it succeeds. Send the event that makes the services
   * compensate.
   */
  readonly overdue?: Watchdog['overdue']
}

export interface Choreography extends Pick<Durable<never, End>, 'wait' | 'find'> {
  /** For operators: ends a parked transaction as `mixed`, without further calls. Returns `false` if it is not parked. */
  force(id: string, reason: string): Promise<boolean>
}

const concurrency = 16
const ttlMs = 10_000
const names = optionNames<ChoreographyOptions<unknown>>(
  { from: true, id: true, end: true, step: true, timeoutMs: true, overdue: true },
  { topic: 'from', onTimeout: 'overdue' },
)

/**
 * Tracks an event-driven saga from `node.start()` on: correlates a topic's events by id, and parks a transaction that does
 * not end in time. Compensation is up to your services.
 *
 * @example
 * const events = topic<{ orderId: string; type: string }>(node, 'order-events')
 * const delivery = choreography(node, 'delivery', {
 *   from: events,
 *   id: (event) => event.orderId,
 *   end: (event) => (event.type === 'delivered' ? 'committed' : undefined),
 *   timeoutMs: 86_400_000,
 * })
 */
export function choreography<Event>(
  node: HoldfastNode,
  name: string,
  options: ChoreographyOptions<Event>,
): Choreography {
  requireNode(node)
  requireName('name of the choreography', name)
  const suffix = `of the choreography "${name}"`
  requireObject(`options ${suffix}`, options, ['from', 'id', 'end', 'timeoutMs'])
  checkOptionNames(node, `choreography "${name}"`, options, names)
  const { from, id, end, step, overdue, timeoutMs } = options
  requireFunction(`from.group ${suffix}`, from?.group)
  requireFunction(`id ${suffix}`, id)
  requireFunction(`end ${suffix}`, end)
  if (step !== undefined) requireFunction(`step ${suffix}`, step)
  if (overdue !== undefined) requireFunction(`overdue ${suffix}`, overdue)
  requireInteger(`timeoutMs ${suffix}`, timeoutMs, 1, 365 * 86_400_000)
  claimName(node, name, 'choreography')
  return node.part('choreography', name, options, () => createChoreography(node, name, options))
}

function createChoreography<Event>(
  node: HoldfastNode,
  name: string,
  options: ChoreographyOptions<Event>,
): Choreography & Part {
  const { runtime } = node
  const { overdue = () => {} } = options
  const subject = `choreography "${name}"`
  const { quiesce, drain } = createRunnerDrain()
  const lifecycle = createLifecycle(subject, {
    drain: (drainMs) => settledWithin(runtime.timers, drainMs, drain(runner)),
    close: () => waiters.close(),
  })
  let runner: DecisionRunner | undefined
  const shared = decisionRunnerOf(node)
  const prefix = `${choreographyPrefix}${name}/`
  const read = async (key: string) => (await openDecisions(node)).find<ChoreographyState, End>(key)
  const waiters = completionWaiters<End>({
    runtime,
    isLocal: () => false,
    read: async (key) => (await read(key))?.outcome,
  })
  const group = options.from.group(`choreography-${name}`)
  const behindMs = trackBacklog(runtime.clock, group)
  const kind: DecisionKind<ChoreographyState, End> = {
    prefix,
    concurrency,
    ttlMs,
    accepts: (state) => state?.format === 1,
    listingOf: choreographyListing,
    work: async (ownership) =>
      runWatchdog(
        {
          node,
          overdue,
          behindMs,
          timeoutMs: options.timeoutMs,
          deadlines: (await shared.runner()).deadlines,
        },
        ownership,
      ),
    left: ({ key, outcome }) => waiters.onFinished(key, outcome),
  }
  group.consume(createCorrelator(node, name, options, kind), {
    concurrency,
    ttlMs,
    attemptsMax: 30,
  })
  function keyOf(id: string): string {
    requireText('id', id, 200)
    return prefix + id
  }
  return {
    async wait(id, waitOptions) {
      requireOptions('options', waitOptions)
      checkCallOptions(node, subject, waitOptions, runOptionNames)
      return waiters.wait(keyOf(id), waitOptions?.signal)
    },
    async find(id) {
      const decision = await read(keyOf(id))
      return decision && toChoreographyView(decision)
    },
    force: (id, reason) => forceChoreography(node, name, id, reason),
    role: 'worker',
    ...lifecycle.running,
    quiesce,
    async start() {
      requireDueTimes(await node.port('records'), 'choreographies')
      runner = await shared.runner()
      runner.add(kind)
      runner.start()
      publishOpenTransactions(node)
    },
  }
}

const openDecisions = async (node: HoldfastNode) =>
  decisions(node.runtime, await node.port('records'))

/** Stores each event with its transaction before the message counts as handled. */
function createCorrelator<Event>(
  node: HoldfastNode,
  name: string,
  options: ChoreographyOptions<Event>,
  kind: DecisionKind<ChoreographyState, End>,
): (event: Event, message: { readonly id: string }) => Promise<void> {
  return async (event, message) => {
    const id = options.id(event)
    if (id === undefined) return
    requireText('id of the event', id, 200)
    const step = options.step?.(event) ?? message.id
    requireText('step of the event', step, 200)
    const end = options.end(event)
    if (end !== undefined) requireOneOf('end of the event', end, ['committed', 'rolled-back'])
    const atMs = node.runtime.clock.wallMs()
    const seen: SeenEvent = { id: message.id, step, atMs, ...(end && { end }) }
    const first: ChoreographyState = {
      format: 1,
      name,
      id,
      deadlineMs: atMs + options.timeoutMs,
      events: [seen],
    }
    const runner = await decisionRunnerOf(node).runner()
    if ((await runner.open(kind, id, () => first)).status === 'created') return
    const result = await (await openDecisions(node)).request(kind.prefix + id, {
      id: seen.id,
      body: seen,
    })
    if (result === 'full') throw new LimitExceededError(`too many events are pending for "${id}"`)
  }
}

/**
 * Ends a parked choreography without needing its definition.
 * @returns `false` if it is not parked.
 */
export async function forceChoreography(
  node: HoldfastNode,
  name: string,
  id: string,
  givenReason: string,
): Promise<boolean> {
  requireText('id', id, 200)
  const reason = toStoredReason(givenReason)
  const forced = await (await openDecisions(node)).decide<ChoreographyState, End>(
    `${choreographyPrefix}${name}/${id}`,
    { status: 'mixed', reason },
    { when: (decision) => decision?.state.parked !== undefined },
  )
  return forced?.won === true
}
