/**
 * Sliding windows that give an alert its value: the number of recent events, and the burn rate of an error budget. A window
 * has 60 slots, so its memory is constant and its length is right to a sixtieth.
 */
import {
  requireFunction,
  requireGiven,
  requireInteger,
  requireNode,
  requireNumber,
} from '../../ports/arguments.ts'
import type { Events, HoldfastNode } from '../../ports/node.ts'

const slots = 60

interface SlidingSum {
  add(by: number): void
  /** Of the present slot and so many before it. */
  sum(slotsBack: number): number
}

function slidingSum({ runtime }: HoldfastNode, windowMs: number): SlidingSum {
  requireInteger('windowMs', windowMs, 1_000, 2_592_000_000)
  const present = (): number => Math.floor((runtime.clock.monotonicMs() * slots) / windowMs)
  const filled: { readonly slot: number; sum: number }[] = []
  return {
    add(by) {
      const [last, slot] = [filled.at(-1), present()]
      if (last?.slot === slot) last.sum += by
      else if (filled.push({ slot, sum: by }) > slots + 1) filled.shift()
    },
    sum(slotsBack) {
      const first = present() - slotsBack
      return filled.reduce((total, { slot, sum }) => (slot >= first ? total + sum : total), 0)
    },
  }
}

/** For `when`: how often this node has had the event within the last `windowMs` (1 s to 30 days). */
export function eventCount(
  node: HoldfastNode,
  event: keyof Events,
  options: { readonly windowMs: number },
): () => number {
  requireNode(node)
  requireGiven('options of eventCount()', options)
  const events = slidingSum(node, options.windowMs)
  node.on(event, () => events.add(1))
  return () => events.sum(slots)
}

export interface RequestCounts {
  readonly total: number
  readonly failed: number
}

export interface BurnRateOptions {
  /** Two counters that only grow. If one falls, both count as restarted from 0. */
  readonly read: () => RequestCounts | Promise<RequestCounts>
  /** The error budget: 0.001 for an objective of 99.9 %. */
  readonly failureShareMax: number
  /** 1 s to 30 days. */
  readonly windowMs: number
}

/**
 * For `when`: how many times faster than allowed requests fail. It is the lower of two rates, over `windowMs` and over its
 * last twelfth: the long one ignores a short burst, and the short one lets the alert clear soon after a repair.
 */
export function burnRate(node: HoldfastNode, options: BurnRateOptions): () => Promise<number> {
  requireNode(node)
  requireGiven('options of burnRate()', options)
  const { read, failureShareMax, windowMs } = options
  requireFunction('read of burnRate()', read)
  requireNumber('failureShareMax', failureShareMax, 1e-9, 1)
  const [totals, failures] = [slidingSum(node, windowMs), slidingSum(node, windowMs)]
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
