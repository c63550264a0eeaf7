/**
 * A distributed countdown latch. It opens for current and future waiters once enough parties have counted down. It is stored
 * as a record, so it survives restarts.
 */

import {
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkCallOptions, checkSignalOption } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { scopedKey } from '../ids/tool-part.ts'
import type { RecordAddress } from './keyed-wakes.ts'
import { awaitRecord, type Change, changeRecord } from './shared-record.ts'

const names = optionNames<LatchOptions>(
  { parties: true, retainMs: true },
  { count: 'parties', ttlMs: 'retainMs' },
)

const countNames = optionNames<Parameters<Latch['countDown']>[1]>({ id: true })

export interface LatchOptions {
  /** The number of distinct ids that must count down before the latch opens. 1 to 1_000. */
  readonly parties: number
  /**
   * How long the latch is stored after its last count. Then it is closed again. 1_000 to 31_536_000_000.
   * @defaultValue 604_800_000 (7 days)
   */
  readonly retainMs?: number
}

/** A countdown latch. Each key, of 1 to 200 characters, opens once. */
export interface Latch {
  /** Counts one party. It is idempotent for each `id`, which has 1 to 100 characters. */
  countDown(key: string, options: { readonly id: string }): Promise<void>
  /** Resolves when all parties have counted down, or at once if they already have. */
  wait(key: string, options?: Waiting): Promise<void>
}

interface LatchRecord {
  /** The parties that have counted down. It is emptied when the latch opens. */
  readonly ids: string[]
  readonly isOpen: boolean
  /** How many had counted down when it opened. Absent in 0.2. */
  readonly count?: number
}

const space = 'latch'
const weekMs = 604_800_000
/** Bounds the extra wait after a lost notification. */
const pollMs = 5_000

/**
 * Defines a distributed countdown latch: it opens when `parties` distinct ids have counted down, and stays open for
 * `retainMs`, also across restarts.
 *
 * @example
 * const imported = latch(node, 'imported', { parties: 2 })
 * await imported.countDown('monday', { id: 'products' })
 * await imported.countDown('monday', { id: 'prices' })
 * await imported.wait('monday')
 */
export function latch(node: HoldfastNode, name: string, options: LatchOptions): Latch {
  requireNode(node)
  requireText('name of the latch', name, 100)
  requireObject(`options of the latch "${name}"`, options, ['parties'])
  const { parties, retainMs = weekMs } = options
  requireInteger(`parties of the latch "${name}"`, parties, 1, 1_000)
  requireInteger(`retainMs of the latch "${name}"`, retainMs, 1_000, 31_536_000_000)
  checkOptionNames(node, `the latch "${name}"`, options, names)
  return node.part('latch', name, options, () => createLatch(node, name, { parties, retainMs }))
}

function createLatch(
  node: HoldfastNode,
  name: string,
  { parties, retainMs }: Required<LatchOptions>,
): Latch & Part {
  const { runtime, observer } = node
  const subject = `the latch "${name}"`
  const calls = trackCalls(node, subject)
  const part = createLifecycle(subject, { drain: calls.drain }).running
  const pollOutage = trackOutage(node, {
    task: `the wait for ${subject}`,
    responseTimeoutMs: 3_000,
    signal: part.signal,
  })

  function addressOf(key: string): RecordAddress {
    requireText(`key of ${subject}`, key, 200)
    return { space, key: scopedKey(name, key) }
  }

  function addParty(before: LatchRecord | undefined, id: string): Change<LatchRecord> | undefined {
    const { ids = [], isOpen = false } = before ?? {}
    const isNew = !ids.includes(id)
    const count = ids.length + Number(isNew)
    const isLast = count >= parties
    if (isOpen || (!isNew && !isLast)) return undefined
    // Each attempt parses the record anew, and a copy for each of its callers would cost their square.
    if (isNew) ids.push(id)
    const value = isLast ? { ids: [], isOpen: true, count } : { ids, isOpen }
    return { value, expiresInMs: retainMs, wakes: isLast, isAwaited: true }
  }

  return {
    async countDown(key, countOptions) {
      const address = addressOf(key)
      requireObject('options of countDown', countOptions, ['id'])
      checkCallOptions(node, `countDown() of ${subject}`, countOptions, countNames)
      const { id } = countOptions
      requireText('id', id, 100)
      part.signal.throwIfAborted()
      const change = (before: LatchRecord | undefined) => addParty(before, id)
      await calls.run(async () =>
        changeRecord(runtime, await node.port('records'), address, change, part.signal),
      )
    },
    async wait(key, waitOptions) {
      const address = addressOf(key)
      const call = `wait() of ${subject}`
      requireOptions('options', waitOptions)
      checkSignalOption(node, call, waitOptions)
      const signal = waitOptions?.signal
      let arrived = 0
      function isOpen(record: LatchRecord | undefined): boolean {
        const other = record?.count ?? parties
        if (other < parties) observer.event('partiesDiffer', { name, key, parties, other })
        arrived = record?.ids.length ?? 0
        // Others may have counted towards a higher number.
        return record?.isOpen === true || arrived >= parties
      }
      const options = {
        pollMs,
        outage: pollOutage,
        signal: anySignal(signal ? [part.signal, signal] : [part.signal]),
        waitsLong: () => observer.event('partiesMissing', { name, key, parties, arrived }),
      }
      await limitCall(runtime, { subject: call, signal, outcome: 'not-applied' }, async () =>
        awaitRecord(runtime, await node.port('records'), address, isOpen, options),
      )
    },
    ...part,
  }
}
