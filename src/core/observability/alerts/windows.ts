/**
 * Sliding windows that give an alert its value: the number of recent events, and the burn rate of an error budget. A window
 * has 60 slots, so its memory is constant and its length is right to a sixtieth.
 */

import { InvalidArgumentError } from '../../errors/errors.ts'
import { mistypedWord } from '../../errors/suggestion.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireNumber,
  requireObject,
  requireText,
} from '../../options/arguments.ts'
import { emittedEvents } from '../../options/emitted-events.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import type { Events, HoldfastNode } from '../../ports/node.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { eventSections } from '../event-catalogue.ts'

const slots = 60

interface SlidingSum {
  add(by: number): void
  /** Sums the current slot and `slotsBack` earlier ones. */
  sum(slotsBack: number): number
}

function slidingSum({ runtime }: HoldfastNode, windowMs: number): SlidingSum {
  requireInteger('windowMs', windowMs, 1_000, 2_592_000_000)
  const currentSlot = (): number => Math.floor((runtime.clock.monotonicMs() * slots) / windowMs)
  const filled: { readonly slot: number; sum: number }[] = []
  return {
    add(by) {
      const last = filled.at(-1)
      const slot = currentSlot()
      if (last?.slot === slot) last.sum += by
      else filled.push({ slot, sum: by })
      if (filled.length > slots + 1) filled.shift()
    },
    sum(slotsBack) {
      const first = currentSlot() - slotsBack
      return filled.reduce((total, { slot, sum }) => (slot >= first ? total + sum : total), 0)
    },
  }
}

/** On a singleton node, a module that is evaluated again gets the counters that it had. */
const countersByNode = processWide(
  'alerts.counters',
  () => new WeakMap<object, Map<string, () => number>>(),
)

const countNames = optionNames<Parameters<typeof eventCount>[2]>({ windowMs: true })

/**
 * A value for `alert()`: how often an event happened in this node within the last `windowMs` (1 second to 30 days).
 * @param event one of `node.on()`, or any in the event reference.
 *
 * @example
 * alert(node, 'lost-leases', { when: eventCount(node, 'leaseLost', { windowMs: 60_000 }), above: 3, forMs: 0 })
 */
export function eventCount(
  node: HoldfastNode,
  event: keyof Events | (string & {}),
  options: { readonly windowMs: number },
): () => number {
  requireNode(node)
  requireObject('options of eventCount()', options, ['windowMs'])
  checkOptionNames(node, 'eventCount()', options, countNames)
  const events = slidingSum(node, options.windowMs)
  requireText('event of eventCount()', event, 200)
  if (node.singleton) {
    const counters = countersByNode.get(node) ?? new Map<string, () => number>()
    const key = `${options.windowMs} ${event}`
    const earlier = counters.get(key)
    if (earlier !== undefined) return earlier
    countersByNode.set(
      node,
      counters.set(key, () => events.sum(slots)),
    )
  }
  const eventNames = Object.values(eventSections).flatMap((section) => Object.keys(section))
  const count = (): void => events.add(1)
  if (
    eventNames.includes(event) &&
    !Object.hasOwn(emittedEvents, event) &&
    node.publications.onEvent
  ) {
    node.publications.onEvent(event, count)
    return () => events.sum(slots)
  }
  const suggestion = Object.hasOwn(emittedEvents, event)
    ? undefined
    : mistypedWord(event, eventNames)
  if (suggestion !== undefined) {
    throw new InvalidArgumentError(
      `Holdfast has no event "${event}" for eventCount(); did you mean "${suggestion}"?`,
    )
  }
  Reflect.apply(node.on, node, [event, count, 'permanent'])
  return () => events.sum(slots)
}

export interface RequestCounts {
  readonly total: number
  readonly failed: number
}

export interface BurnRateOptions {
  /** Returns the cumulative counters `{ total, failed }`. If one decreases, both are taken as restarted from 0. */
  readonly read: () => RequestCounts | Promise<RequestCounts>
  /** The error budget: 0.001 for an objective of 99.9%. Range: 1e-9 to 1. */
  readonly failureShareMax: number
  /** The long window. The short window is a twelfth of it. Range: 1 second to 30 days. */
  readonly windowMs: number
}

const burnRateNames = optionNames<BurnRateOptions>({
  read: true,
  failureShareMax: true,
  windowMs: true,
})

/**
 * A value for `alert()`: the rate at which an error budget is spent, where 1 is exactly the budget.
 *
 * It is the lower of the rates over `windowMs` and over its last twelfth, so it ignores a short burst and falls soon
 * after a fix.
 *
 * @example
 * const checkouts = { total: 0, failed: 0 }
 * const when = burnRate(node, { read: () => checkouts, failureShareMax: 0.001, windowMs: 3_600_000 })
 * alert(node, 'checkout-fails', { when, above: 14.4, forMs: 120_000 })
 */
export function burnRate(node: HoldfastNode, options: BurnRateOptions): () => Promise<number> {
  requireNode(node)
  requireObject('options of burnRate()', options, ['read', 'failureShareMax', 'windowMs'])
  checkOptionNames(node, 'burnRate()', options, burnRateNames)
  const { read, failureShareMax, windowMs } = options
  requireFunction('read of burnRate()', read)
  requireNumber('failureShareMax', failureShareMax, 1e-9, 1)
  const totals = slidingSum(node, windowMs)
  const failures = slidingSum(node, windowMs)
  const share = (back: number): number => failures.sum(back) / (totals.sum(back) || 1)
  let last: RequestCounts | undefined
  return async () => {
    const { total, failed } = await read()
    requireNumber('total of burnRate()', total, 0, Number.MAX_SAFE_INTEGER)
    requireNumber('failed of burnRate()', failed, 0, total)
    last ??= { total, failed }
    if (total < last.total || failed < last.failed) last = { total: 0, failed: 0 }
    totals.add(total - last.total)
    failures.add(failed - last.failed)
    last = { total, failed }
    return Math.min(share(slots), share(slots / 12)) / failureShareMax
  }
}
