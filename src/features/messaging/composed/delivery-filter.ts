/**
 * Checks each delivery from a broker before the consumer gets it. It drops cancelled messages and duplicates, and republishes
 * a message whose long delay is not over.
 */

import type { OutageReports } from '../../../core/ports/data/outage-reports.ts'
import type {
  Delivery,
  QueueMessage,
  Receiver,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { DedupRecords } from './dedup-records.ts'
import {
  attemptsHeader,
  copyHeader,
  type InternalHeaders,
  splitInternalHeaders,
} from './internal-headers.ts'

export interface DeliveryFilterOptions {
  readonly runtime: Runtime
  readonly dedup: DedupRecords
  readonly receiver: Receiver
  readonly outage?: OutageReports | undefined
  keyOf(id: string): string
  publish(message: QueueMessage): Promise<unknown>
  settle(receipt: string, settlement: Settlement): Promise<'settled' | 'lost'>
  readonly retryMaxMs: number
}

export interface DeliveryFilter {
  /** The receiver to pass to the broker. */
  readonly receiver: Receiver
  settle(receipt: string, settlement: Settlement): Promise<'settled' | 'lost'>
  /** Releases the deliveries that are still being checked. */
  stop(): void
}

interface CopyRef {
  readonly key: string
  readonly copy: string
}
/** A delivery as the consumer got it. */
interface HeldDelivery {
  readonly delivery: Delivery
  readonly copyRef: CopyRef | undefined
}

const done: Settlement = { outcome: 'done' }
const release = { outcome: 'retry', delayMs: 0, counts: false } as const
/** How long the checks that are in flight may take when the consumer stops. */
const lastChecksMs = 500
const backoff = { baseMs: 20, capMs: 2_000, jitter: 'equal' } as const

export function createDeliveryFilter(options: DeliveryFilterOptions): DeliveryFilter {
  const { runtime, dedup, receiver, keyOf, publish, retryMaxMs, outage } = options
  const { clock, timers, random } = runtime
  /** The receipts of deliveries that are being checked. */
  const checking = new Set<string>()
  const held = new Map<string, HeldDelivery>()
  /** Those that were released although their check had not ended. */
  const abandoned = new Set<string>()
  let isStopped = false

  /** Retries a store call until it succeeds, the delivery is lost, or the filter stops. */
  async function retryWhileHeld<Value>(
    receipt: string,
    call: () => Promise<Value>,
  ): Promise<Value | undefined> {
    for (let failures = 1; checking.has(receipt) && !isStopped; failures++) {
      try {
        return await (outage?.track(call()) ?? call())
      } catch {
        // `track` has reported it.
        await sleep(timers, backoffMs(backoff, random, 'queue-note', failures))
      }
    }
    return undefined
  }

  /** @returns how to settle the delivery, or `undefined` to pass it to the consumer. */
  async function check(
    delivery: Delivery,
    copyRef: CopyRef | undefined,
    dueMs: number | undefined,
  ): Promise<Settlement | undefined> {
    const { receipt, message } = delivery
    const remainingMs = dueMs === undefined ? 0 : dueMs - clock.wallMs()
    if (remainingMs > 0) {
      const delayed = { ...message, delayMs: Math.ceil(remainingMs) }
      const published = await retryWhileHeld(receipt, () => publish(delayed))
      // The queue may be full: it is tried again, but not at once.
      return published === 'stored' ? done : { ...release, delayMs: Math.min(1_000, retryMaxMs) }
    }
    if (copyRef === undefined) return undefined
    const isAdmitted = await retryWhileHeld(receipt, () => dedup.admit(copyRef.key, copyRef.copy))
    if (isAdmitted === false) return done
    return isAdmitted ? undefined : release
  }

  async function filterDelivery(delivery: Delivery, internal: InternalHeaders): Promise<void> {
    const { receipt } = delivery
    const { copy, dueMs, attempts, message } = internal
    const copyRef = copy === undefined ? undefined : { key: keyOf(message.id), copy }
    const settlement = await check(delivery, copyRef, dueMs)
    if (abandoned.delete(receipt)) return
    const isStillHeld = checking.delete(receipt) && !isStopped
    const visible = { ...delivery, message, attempt: delivery.attempt + attempts }
    held.set(receipt, { delivery: visible, copyRef })
    if (settlement === undefined && isStillHeld) receiver.delivered(visible)
    else await settle(receipt, settlement ?? release)
  }

  /** Publishes a new copy for a retry delay that exceeds the broker's limit. The caller then acknowledges the old one. */
  async function republish({ delivery, copyRef }: HeldDelivery, delayMs: number, counts: boolean) {
    const { message, attempt } = delivery
    const headers = {
      ...message.headers,
      [attemptsHeader]: String(counts ? attempt : attempt - 1),
      ...(copyRef === undefined ? {} : { [copyHeader]: copyRef.copy }),
    }
    // If it fails, the message is retried after the longest delay that the broker has.
    const published = await publish({ ...message, headers, delayMs }).catch(() => undefined)
    return published === 'stored'
  }

  async function settle(receipt: string, settlement: Settlement): Promise<'settled' | 'lost'> {
    const entry = held.get(receipt)
    held.delete(receipt)
    if (entry === undefined || settlement.outcome !== 'retry')
      return options.settle(receipt, settlement)
    const { copyRef } = entry
    // Update the record first, because a requeued message can be delivered at once. If that fails, `cancel` returns `false`
    // for it.
    if (copyRef !== undefined) await dedup.markRequeued(copyRef.key, copyRef.copy).catch(() => {})
    if (settlement.delayMs <= retryMaxMs) return options.settle(receipt, settlement)
    const isStored = await republish(entry, settlement.delayMs, settlement.counts !== false)
    return options.settle(receipt, isStored ? done : { ...settlement, delayMs: retryMaxMs })
  }

  /** Otherwise a silent record store would cost these messages an attempt, although no handler has seen them. */
  function releaseUnchecked(): void {
    for (const receipt of checking) {
      abandoned.add(receipt)
      runtime.tasks.spawn('release a message', async () => {
        await options.settle(receipt, release)
      })
    }
    checking.clear()
  }

  return {
    receiver: {
      delivered(delivery) {
        const internal = splitInternalHeaders(delivery.message)
        if (internal.copy === undefined && internal.dueMs === undefined) {
          held.set(delivery.receipt, { delivery, copyRef: undefined })
          receiver.delivered(delivery)
          return
        }
        checking.add(delivery.receipt)
        runtime.tasks.spawn('look at a message', () => filterDelivery(delivery, internal))
      },
      lost(receipt) {
        // The consumer has not seen a delivery that is being checked. It is settled when the check ends.
        if (!checking.delete(receipt)) receiver.lost(receipt)
      },
    },
    settle,
    stop() {
      isStopped = true
      if (checking.size > 0) timers.schedule(lastChecksMs, releaseUnchecked)
    },
  }
}
