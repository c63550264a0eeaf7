/**
 * A windowed aggregation summarises the events of a topic by key and event time, and publishes the results to another topic.
 *
 * Events that are at most `lateMaxMs` out of order give the same results as ordered ones. More processes do not add
 * throughput, because one is active and the others are standbys.
 */

import { type ClosedError, InvalidArgumentError, outcomeOf } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireNumber,
  requireObject,
  requireText,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running } from '../../core/ports/node.ts'
import { type LeaseHolder, leaseHolder } from '../../core/primitives/lease/lease-holder.ts'
import { runWithLease } from '../../core/primitives/lease/leased-loop.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import type { Schema } from '../../core/values/schema.ts'
import { requireSynchronous } from '../batch/input/synchronous.ts'
import { createCrashGuard } from '../events/event-sourcing/projection/crash-guard.ts'
import type { Group } from '../messaging/topic/group.ts'
import { getTopicInternals, type Topic, topic } from '../messaging/topic/topic.ts'
import { aggregate } from './aggregator.ts'
import type { PublishedAggregation } from './published-aggregation.ts'
import { createCrashMarks, type Definition, requireSameDefinition, type State } from './state.ts'
import { getAccumulator, type Summary } from './summaries/summary.ts'
import { durationMsMax, validateWindow, type Window } from './window.ts'

export interface AggregationOptions<Event, Value, Result> {
  /** The source topic, read from its oldest message. */
  readonly from: Topic<Event, never>
  /**
   * Returns whether to count an event. The others still advance the watermark, if `at` gives them a time.
   * @defaultValue all events
   */
  readonly where?: (event: Event) => boolean
  /** Returns the event time: a `Date`, milliseconds since 1970, or an ISO 8601 string with a time zone. */
  readonly at: (event: Event) => Date | string | number
  /**
   * Returns the grouping key. Each key has its own windows. Range: up to 180 characters.
   * @defaultValue one key, `''`
   */
  readonly key?: (event: Event) => string
  /** Returns the value that goes into the summary. */
  readonly value: (event: Event) => Value
  /** The aggregate function, such as `sum()` or a `fold`. An object of them gives an object of their results. */
  readonly summary:
    | Summary<Value, Result>
    | ({ readonly [Name in keyof Result]: Summary<never, Result[Name]> } & Readonly<
        Record<string, Summary<Value, unknown>>
      >)
  /** The kind of window: `tumbling`, `sliding` or `sessionWindow`. */
  readonly window: Window
  /**
   * Allowed lateness: how far an event may be behind the newest one and still count. Results are delayed by the same time.
   * Range: 0 to 366 days.
   */
  readonly lateMaxMs: number
  /**
   * Idle timeout: a partition holds the watermark until it has been silent for this long. Once all are, event time advances
   * with the clock. With `Infinity`, only events close windows, and a partition that is read to its end holds nothing. Range:
   * 0 to `Infinity`.
   * @defaultValue 10_000
   */
  readonly quietMs?: number
  /**
   * The most open windows over all keys. Sliding windows count by their slices that have events. An event that needs one
   * more is rejected. Range: 1 to 10_000_000.
   * @defaultValue 1_000_000
   */
  readonly windowsMax?: number
  /**
   * How long after the active process crashes or stalls a standby takes over. Range: 1_000 to 86_400_000.
   * @defaultValue 10_000
   */
  readonly ttlMs?: number
}

export interface WindowResult<Result> {
  readonly key: string
  readonly start: Date
  /** The end of the window, exclusive. */
  readonly end: Date
  readonly value: Result
}

/** Where the message is in its topic, and why it was not counted. */
export interface RejectedEvent {
  readonly id: string
  readonly partition: number
  readonly position: string
  readonly reason: string
}

export interface Aggregation<Event, Result> extends Topic<WindowResult<Result>>, Running {
  /** Events that came after all their windows had closed. */
  readonly late: Group<Event>
  /** Events without a valid time, key or value, and those beyond `windowsMax`. */
  readonly rejected: Group<RejectedEvent>
}

/** Restores the dates of a result that was read from JSON. */
const resultSchema: Schema<WindowResult<unknown>> = {
  '~standard': {
    version: 1,
    vendor: 'holdfast',
    validate(input) {
      const { key, start, end, value } = (input ?? {}) as WindowResult<unknown>
      const result = { key, start: new Date(start), end: new Date(end), value }
      if (typeof key === 'string' && result.start < result.end) return { value: result }
      return { issues: [{ message: 'expected a key, a start and a later end' }] }
    },
  },
}

const aggregationNames = optionNames<AggregationOptions<unknown, unknown, unknown>>(
  {
    from: true,
    where: true,
    at: true,
    key: true,
    value: true,
    summary: true,
    window: true,
    lateMaxMs: true,
    quietMs: true,
    windowsMax: true,
    ttlMs: true,
  },
  {
    allowedLateness: 'lateMaxMs',
    grace: 'lateMaxMs',
    timestamp: 'at',
    keyBy: 'key',
    filter: 'where',
  },
)

/**
 * Defines a windowed aggregation of a topic by key and event time. It runs after `node.start()`, in one process at a
 * time.
 *
 * Each event is counted once, or goes to the topic `NAME.late` or `NAME.rejected`. Each window has one result in the
 * topic `NAME`, even if processes crash.
 * @param name 1 to 70 characters.
 *
 * @example
 * const revenue = aggregation(node, 'revenue', {
 *   from: topic<{ at: string; cents: number }>(node, 'sales'),
 *   at: (sale) => sale.at,
 *   value: (sale) => sale.cents,
 *   summary: sum(),
 *   window: tumbling({ sizeMs: 60_000 }),
 *   lateMaxMs: 5_000,
 * })
 * revenue.group('dashboard').consume(({ start, value }) => console.log(start, value), { concurrency: 1 })
 */
export function aggregation<Event, Value, Result>(
  node: HoldfastNode,
  name: string,
  options: AggregationOptions<Event, Value, Result>,
): Aggregation<Event, Result> {
  requireNode(node)
  requireText('name of the aggregation', name, 70)
  const subject = `the aggregation "${name}"`
  requireObject(`options of ${subject}`, options, [
    'from',
    'at',
    'value',
    'summary',
    'window',
    'lateMaxMs',
  ])
  checkOptionNames(node, subject, options, aggregationNames)
  const {
    where = () => true,
    at,
    key = () => '',
    value,
    lateMaxMs,
    quietMs = 10_000,
    windowsMax = 1_000_000,
    ttlMs = 10_000,
  } = options
  const source = getTopicInternals(`from of ${subject}`, options.from)
  if ([name, `${name}.late`, `${name}.rejected`].includes(source.log.name)) {
    throw new InvalidArgumentError(
      `from of ${subject} is the topic "${source.log.name}"; expected one that it does not write`,
    )
  }
  for (const [option, callback] of Object.entries({ where, at, key, value }))
    requireSynchronous(`${option} of ${subject}`, callback)
  const accumulator = getAccumulator(`summary of ${subject}`, options.summary)
  const window = validateWindow(`window of ${subject}`, options.window)
  requireInteger(`lateMaxMs of ${subject}`, lateMaxMs, 0, durationMsMax)
  requireNumber(`quietMs of ${subject}`, quietMs, 0, Infinity)
  requireInteger(`windowsMax of ${subject}`, windowsMax, 1, 10_000_000)
  requireInteger(`ttlMs of ${subject}`, ttlMs, 1_000, 86_400_000)

  return node.part('aggregation', name, options, () => {
    const results = topic(node, name, { schema: resultSchema as Schema<WindowResult<Result>> })
    const late = topic(node, `${name}.late`, { ...source.options, partitions: 1 })
    const rejected = topic<RejectedEvent>(node, `${name}.rejected`, { partitions: 1 })
    const logOf = (of: Topic<unknown, never>) => getTopicInternals(subject, of).log
    const logs = { results: logOf(results), late: logOf(late), rejected: logOf(rejected) }
    const limits = { lateMaxMs, quietMs, windowsMax, ttlMs }
    return {
      ...results,
      late: late.group('default'),
      rejected: rejected.group('default'),
      ...createAggregationPart({
        node,
        name,
        source,
        logs,
        where,
        at,
        key,
        value,
        accumulator,
        window,
        ...limits,
      }),
    }
  })
}

function createAggregationPart(definition: Definition): Part {
  const { node, name, ttlMs } = definition
  const { runtime, observer } = node
  const task = `aggregation "${name}"`
  const lifecycle = createLifecycle(`the ${task}`, {
    async close(reason, drainMs) {
      if (working !== undefined) await settledWithin(runtime.timers, drainMs, working)
      await leases?.close(reason as ClosedError)
    },
  })
  const signal = lifecycle.signal
  const health = trackOutage(node, {
    task,
    fields: { aggregation: name },
    failedEvent: 'aggregationFailed',
    signal,
  })
  const guard = createCrashGuard(node, task, createCrashMarks(definition), signal)
  let leases: LeaseHolder | undefined
  let working: Promise<void> | undefined

  async function work(isHeld: () => boolean, resetBackoff: () => void): Promise<void> {
    let unpublish = (): void => {}
    const onRestored = (state: State): void => {
      unpublish = observer.snapshot(`aggregations/${name}`, () => toStatus(definition, state))
    }
    await guard(({ survived }) => {
      async function onProgress(): Promise<void> {
        await survived()
        resetBackoff()
        health.recovered()
      }
      return aggregate(definition, {
        signal,
        isHeld,
        onProgress,
        onRestored,
        watch: health.watch,
      })
    }).finally(() => unpublish())
  }

  return {
    role: 'worker',
    ...lifecycle.running,
    async start() {
      await node.port('logs')
      // A store that is only busy is left to the loop, which checks again.
      await requireSameDefinition(definition).catch((error: unknown) => {
        if (outcomeOf(error) === 'invalid') throw error
      })
      const store = await node.port('leases')
      if (signal.aborted) return
      leases ??= leaseHolder(runtime, store, { ttlMs, observer })
      working ??= runWithLease(runtime, {
        leases,
        name: `aggregation/${name}`,
        signal,
        label: 'aggregation',
        work,
        onError: (error, retryMs) => health.failed(error, { retryMs }),
      })
    },
  }
}

function toStatus(
  { node, name, source, window, accumulator }: Definition,
  { time, windows, totals }: State,
): PublishedAggregation {
  const watermark: string | null = new Date(time.watermarkMs).toJSON()
  return {
    aggregation: name,
    from: source.log.name,
    window: window.window,
    summary: accumulator.name,
    watermark,
    watermarkAgeMs: watermark === null ? null : node.runtime.clock.wallMs() - time.watermarkMs,
    open: windows.size(),
    ...totals,
  }
}
