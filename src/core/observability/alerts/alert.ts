/**
 * Threshold alerts with hysteresis. A value is polled, and when it stays too high, the node's listeners, the log, the console
 * and a webhook are notified once.
 *
 * Each process polls by itself, and reports its own changes as events. The webhook follows the state that all processes share.
 * A dead process raises no alert, so use Prometheus to detect that.
 */

import { errorText } from '../../errors/describe-error.ts'
import { shorten } from '../../errors/shorten.ts'
import {
  drainMsOf,
  requireBoolean,
  requireFunction,
  requireInteger,
  requireNode,
  requireNumber,
  requireObject,
  requireText,
  shownValue,
} from '../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import type { HoldfastNode, Part, Running } from '../../ports/node.ts'
import type { Timer, Timers } from '../../runtime/clock.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { type AlertState, nextState, type Thresholds } from './hysteresis.ts'
import { type AlertNotification, type AlertReceiver, createNotifications } from './notifications.ts'
import { SharedState } from './shared-state.ts'

export interface AlertOptions {
  /** Reads the value. A throw, a result that is not a finite number, or no answer within 10 seconds counts as too high. */
  readonly when: () => number | Promise<number>
  /** The threshold. A greater value is too high. */
  readonly above: number
  /**
   * How long every reading must be too high before the alert is raised. With 0, the first one raises it. Range: 0 to
   * 86_400_000.
   */
  readonly forMs: number
  /**
   * A raised alert clears at or below this value. Range: at most `above`.
   * @defaultValue 10% below `above`
   */
  readonly clearAt?: number
  /**
   * How long every reading must be that low before the alert clears. Range: 0 to 86_400_000.
   * @defaultValue `forMs`
   */
  readonly clearForMs?: number
  /**
   * The interval between readings. Range: 10 to 86_400_000.
   * @defaultValue a quarter of `forMs`, within 1 to 15 seconds
   */
  readonly everyMs?: number
  /** The webhook that delivers each change, and the URL that receives it. */
  readonly notify?: AlertReceiver
  /**
   * Keeps the state in the node's `records`, so that it outlives a restart and all processes send one notification. With
   * `false`, each process keeps its own in memory.
   * @defaultValue true
   */
  readonly shared?: boolean
}

/** The snapshot section `alerts/<name>`. */
export interface AlertView extends Reading {
  readonly name: string
  /** `pending`: too high, but not yet for `forMs`. */
  readonly state: 'quiet' | 'pending' | 'raised'
  readonly above: number
  readonly forMs: number
  /** When it was last raised or cleared, or else defined. Wall clock. */
  readonly sinceMs: number
}

interface Reading {
  readonly value?: number
  /** Why there is no value. */
  readonly error?: string
}

interface ReadResult extends Reading {
  readonly thrown?: unknown
}

const dayMs = 86_400_000
const readTimeoutMs = 10_000
/** While this many calls of `when` are pending, no further one is made. */
const pendingReadsMax = 10
const largest = Number.MAX_SAFE_INTEGER

const alertNames = optionNames<AlertOptions>(
  {
    when: true,
    above: true,
    forMs: true,
    clearAt: true,
    clearForMs: true,
    everyMs: true,
    notify: true,
    shared: true,
  },
  { threshold: 'above', for: 'forMs', interval: 'everyMs' },
)

const notifyNames = optionNames<AlertReceiver>({ webhook: true, to: true }, { url: 'to' })

/**
 * Defines a threshold alert with hysteresis. It polls `when` after `node.start()`, and reports once when it is raised
 * and once when it clears.
 *
 * All processes that define it share its state, which outlives restarts, and send one notification for each change.
 * @param name 1 to 200 characters.
 *
 * @example
 * const orders = queue(node, 'orders')
 * alert(node, 'orders-wait', { when: async () => (await orders.stats()).oldestMs, above: 60_000, forMs: 120_000 })
 */
export function alert(node: HoldfastNode, name: string, options: AlertOptions): Running {
  requireNode(node)
  requireText('name of the alert', name, 200)
  const of = `of the alert "${name}"`
  requireObject(`options ${of}`, options, ['when', 'above', 'forMs'])
  const { when, above, forMs, notify } = options
  checkOptionNames(node, `the alert "${name}"`, options, alertNames)
  checkOptionNames(node, `notify ${of}`, notify, notifyNames)
  requireFunction(`when ${of}`, when)
  requireNumber(`above ${of}`, above, -largest, largest)
  requireInteger(`forMs ${of}`, forMs, 0, dayMs)
  const {
    clearAt = above - Math.abs(above) / 10,
    clearForMs = forMs,
    everyMs = Math.min(15_000, Math.max(1_000, Math.round(forMs / 4))),
  } = options
  requireNumber(`clearAt ${of}`, clearAt, Number.NEGATIVE_INFINITY, above)
  requireInteger(`clearForMs ${of}`, clearForMs, 0, dayMs)
  requireInteger(`everyMs ${of}`, everyMs, 10, dayMs)
  if (notify !== undefined) {
    requireFunction(`notify.webhook.send ${of}`, notify?.webhook?.send)
    requireText(`notify.to ${of}`, notify.to, 2_000)
  }
  requireBoolean(`shared ${of}`, options.shared ?? true)
  const rule = { ...options, clearAt, clearForMs, everyMs }
  return node.part('alert', name, options, () => alertPart(node, name, rule)).handle
}

type Rule = AlertOptions & Thresholds & { readonly everyMs: number }

function alertPart(
  node: HoldfastNode,
  name: string,
  rule: Rule,
): Part & { readonly handle: Running } {
  const { observer, runtime } = node
  const { clock, timers } = runtime
  const { above, forMs } = rule
  const subject = `the alert "${name}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, {
    async close(_reason, drainMs) {
      timer?.cancel()
      withdraw()
      if (outgoing === undefined) return
      await settledWithin(timers, drainMs, Promise.resolve(shared?.settled()).then(outgoing.flush))
    },
  })
  const readings = trackOutage(node, {
    task: `reading of alert "${name}"`,
    signal: lifecycle.signal,
  })
  const read = createReader(timers, () => calls.run(rule.when))
  const outgoing = rule.notify && createNotifications(node, name, rule.notify)
  let state: AlertState = { isRaised: false }
  let reading: Reading = {}
  let sinceMs = clock.wallMs()
  let timer: Timer | undefined

  const withdraw = observer.snapshot(`alerts/${name}`, (): AlertView => {
    const unraised = state.changingSinceMs === undefined ? 'quiet' : 'pending'
    return { name, state: state.isRaised ? 'raised' : unraised, above, forMs, sinceMs, ...reading }
  })

  const notification = (isRaised: boolean): AlertNotification => ({
    name,
    process: runtime.identity.process,
    state: isRaised ? 'raised' : 'cleared',
    value: reading.value ?? null,
    above,
    at: new Date(clock.wallMs()).toISOString(),
  })
  // The hysteresis runs on the monotonic clock, and the shared record has wall-clock times.
  const wallAheadMs = Math.round(clock.wallMs() - clock.monotonicMs())
  const shared =
    rule.shared === false
      ? undefined
      : new SharedState(node, name, {
          notification,
          outgoing,
          everyMs: rule.everyMs,
          signal: lifecycle.signal,
          own: ({ isRaised, changingSinceMs } = state) => ({
            isRaised,
            pendingSinceMs:
              isRaised || changingSinceMs === undefined ? undefined : changingSinceMs + wallAheadMs,
          }),
          adopt({ isRaised, pendingSinceMs }, raisedAtMs) {
            if (state.isRaised) return
            if (isRaised) sinceMs = raisedAtMs
            state = {
              isRaised,
              ...(pendingSinceMs && { changingSinceMs: pendingSinceMs - wallAheadMs }),
            }
          },
        })

  function announce(): void {
    sinceMs = clock.wallMs()
    if (shared === undefined) outgoing?.add(notification(state.isRaised))
    const event = state.isRaised ? 'alertRaised' : 'alertCleared'
    observer.event(event, { name, above, ...reading })
    node.emit(event, { name, value: reading.value ?? Number.NaN })
  }

  async function evaluate(): Promise<void> {
    if (lifecycle.signal.aborted) return
    const { thrown, ...result } = await read()
    reading = result
    if (lifecycle.signal.aborted) return
    if (reading.error === undefined) readings.recovered()
    else readings.failed(thrown ?? reading.error)
    timer = timers.schedule(rule.everyMs, () => void evaluate(), { background: true })
    const wasRaised = state.isRaised
    state = nextState(rule, state, reading.value, clock.monotonicMs())
    if (state.isRaised !== wasRaised) announce()
    await shared?.sync()
    await outgoing?.flush()
  }

  /** The node waits for a reading as for any call. Waiting in the part would let one that hangs use up the workers' time. */
  const stop: Running['stop'] = async (options) => {
    await Promise.all([calls.drain(drainMsOf(options)), lifecycle.running.stop(options)])
  }

  return {
    handle: { signal: lifecycle.signal, stop, [Symbol.asyncDispose]: () => stop() },
    // It stops before its webhook does, and before the things that it reads.
    role: 'source',
    ...lifecycle.running,
    start: async () =>
      void settledWithin(timers, 2_000, Promise.resolve(shared?.sync())).then(evaluate),
  }
}

function createReader(timers: Timers, when: AlertOptions['when']): () => Promise<ReadResult> {
  const timedOut = { error: `no answer within ${readTimeoutMs} ms` }
  let pendingReads = 0

  async function call(): Promise<ReadResult> {
    pendingReads += 1
    try {
      const value = await when()
      return Number.isFinite(value) ? { value } : { error: `the value is ${shownValue(value)}` }
    } catch (error) {
      return { error: shorten(errorText(error), 300), thrown: error }
    } finally {
      pendingReads -= 1
    }
  }

  return () =>
    new Promise((resolve) => {
      if (pendingReads >= pendingReadsMax) return resolve(timedOut)
      const timer = timers.schedule(readTimeoutMs, () => resolve(timedOut), { background: true })
      void call()
        .then(resolve)
        .then(() => timer.cancel())
    })
}
