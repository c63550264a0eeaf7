/**
 * Sequences by segments (hi-lo): unique numbers that a process takes from the store many at a time.
 */

import { LimitExceededError, outcomeOf } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { createToolPart, requireDurableRecords, scopedKey } from './tool-part.ts'

const names = optionNames<SequenceOptions>({ step: true }, { cache: 'step', blockSize: 'step' })

export interface SequenceOptions {
  /**
   * How many numbers a process reserves at a time, or a multiple if more callers wait. A larger value means fewer calls to the engine and larger gaps when
   * a process exits. 1 to 1_000_000.
   * @defaultValue 100
   */
  readonly step?: number
}

/** Unique numbers that increase within each process. They have gaps, and no order between processes. */
export interface Sequence {
  /** Returns the next number, starting at 1. */
  next(): Promise<bigint>
}

const space = 'sequence'
const triesMax = 5
/** No sequence has this key. Its number is the sum of all skips, and new sequences begin above it. */
const floorKey = 'floor'

/** What `skipSequences` changes, for a restore that has no record store. */
export const sequenceRecords: { readonly space: string; readonly key: string } = {
  space,
  key: floorKey,
}

/** After a restore: moves every sequence on, including those that the restored store has never seen. */
export async function skipSequences(records: RecordStore, skip: number): Promise<void> {
  await records.add(space, floorKey, { by: skip })
  for (let from = {}; ;) {
    const page = await records.list(space, { ...from, limit: 100 })
    for (const { key } of page) if (key !== floorKey) await records.add(space, key, { by: skip })
    if (page.length === 0) return
    from = { after: page.at(-1)?.key }
  }
}

/**
 * Defines a sequence of unique numbers. Each process reserves a block of `step` numbers at a time (the hi-lo
 * algorithm), and its unused numbers are lost when it exits.
 *
 * @example
 * const customerIds = sequence(node, 'customer')
 * const id = await customerIds.next()
 */
export function sequence(
  node: HoldfastNode,
  name: string,
  options: SequenceOptions = {},
): Sequence {
  requireNode(node)
  requireText('name of the sequence', name, 100)
  requireOptions(`options of the sequence "${name}"`, options)
  const { step = 100 } = options
  requireInteger(`step of the sequence "${name}"`, step, 1, 1_000_000)
  checkOptionNames(node, `the sequence "${name}"`, options, names)
  return node.part('sequence', name, { step }, () => createSequence(node, name, step))
}

function createSequence(node: HoldfastNode, name: string, step: number): Sequence & Part {
  const title = `sequence "${name}"`
  const calls = trackCalls(node, `the ${title}`)
  const segments: { next: bigint; readonly last: bigint }[] = []
  const prefetchOutage = trackOutage(node, {
    task: `the prefetch of the ${title}`,
    signal: node.signal,
  })
  let waiting = 0
  let reserving: Promise<void> | undefined
  /** No number up to it may be issued. A store that has lost commits can be behind it. */
  let floor: bigint | undefined

  async function reserveSegment(): Promise<void> {
    const records = await requireDurableRecords(node, title)
    // How far the stored number must jump to pass `floor`.
    let behind = 0
    for (let tries = 1; ; tries += 1) {
      try {
        floor ??= BigInt((await records.get(space, floorKey))?.value ?? 0)
        // Enough for all who wait, since each segment wakes all of them.
        const size = step * Math.max(1, Math.ceil(waiting / step))
        const last = await records.add(space, scopedKey(name, ''), { by: behind + size })
        if (last === undefined) throw new LimitExceededError(`the ${title} is exhausted at 2^63`)
        behind = Math.min(Number(floor - last) + size, Number.MAX_SAFE_INTEGER - 2 * size)
        if (behind > 0) continue
        floor = last
        segments.push({ next: last - BigInt(size) + 1n, last })
        return prefetchOutage.recovered()
      } catch (error) {
        // An unknown outcome is safe to retry, because at worst it leaves a gap.
        if (outcomeOf(error) !== 'unknown' || tries >= triesMax) throw error
      }
    }
  }

  /** One at a time, or the numbers of this process would not grow. */
  function reserve(): Promise<void> {
    reserving ??= reserveSegment().finally(() => {
      reserving = undefined
    })
    return reserving
  }

  /** Reserves the next segment when less than a quarter is left, so that callers need not wait for the store. */
  function prefetchIfLow(remaining: bigint): void {
    if (segments.length > 1 || reserving !== undefined || remaining * 4n >= BigInt(step)) return
    if (step < 4) return
    node.runtime.tasks.spawn('sequence-segment', () =>
      prefetchOutage.watch(reserve()).catch(prefetchOutage.failed),
    )
  }

  return createToolPart(
    title,
    (requireOpen) => ({
      async next() {
        requireOpen()
        for (;;) {
          const [segment] = segments
          if (segment === undefined) {
            waiting += 1
            await calls.run(reserve).finally(() => {
              waiting -= 1
            })
            continue
          }
          const number = segment.next
          segment.next += 1n
          if (number === segment.last) segments.shift()
          prefetchIfLow(segment.last - number)
          return number
        }
      },
    }),
    () => requireDurableRecords(node, title),
    calls,
  )
}
