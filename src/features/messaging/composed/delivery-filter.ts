/**
 * Checks each delivery from a broker before the consumer gets it. It drops cancelled messages and duplicates, and republishes
 * a message whose long delay is not over.
 *
 * A delivery with internal headers is in `#checking` until its check ends, and then in `#held` until it is settled. It leaves
 * `#checking` early if the broker reports it lost, or if a stop gives up on the check, which moves it to `#abandoned`.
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

/** It is the broker's receiver. */
export class DeliveryFilter implements Receiver {
  readonly #options: DeliveryFilterOptions
  /** The receipts of deliveries that are being checked. */
  readonly #checking = new Set<string>()
  /** By receipt, the deliveries whose check has ended. */
  readonly #held = new Map<string, HeldDelivery>()
  /** Those that were released although their check had not ended. */
  readonly #abandoned = new Set<string>()
  #isStopped = false

  constructor(options: DeliveryFilterOptions) {
    this.#options = options
  }

  delivered(delivery: Delivery): void {
    const { receiver, runtime } = this.#options
    const internal = splitInternalHeaders(delivery.message)
    if (internal.copy === undefined && internal.dueMs === undefined) {
      this.#held.set(delivery.receipt, { delivery, copyRef: undefined })
      receiver.delivered(delivery)
      return
    }
    this.#checking.add(delivery.receipt)
    runtime.tasks.spawn('look at a message', () => this.#filterDelivery(delivery, internal))
  }

  lost(receipt: string): void {
    // The consumer has not seen a delivery that is being checked. It is settled when the check ends.
    const wasChecking = this.#checking.delete(receipt)
    if (!wasChecking) this.#options.receiver.lost(receipt)
  }

  async settle(receipt: string, settlement: Settlement): Promise<'settled' | 'lost'> {
    const { dedup, retryMaxMs } = this.#options
    const entry = this.#held.get(receipt)
    this.#held.delete(receipt)
    if (entry === undefined || settlement.outcome !== 'retry')
      return this.#options.settle(receipt, settlement)
    const { copyRef } = entry
    // Update the record first, because a requeued message can be delivered at once. If that fails, `cancel` returns `false`
    // for it.
    if (copyRef !== undefined) await dedup.markRequeued(copyRef.key, copyRef.copy).catch(() => {})
    if (settlement.delayMs <= retryMaxMs) return this.#options.settle(receipt, settlement)
    const isStored = await this.#republish(entry, settlement.delayMs, settlement.counts !== false)
    return this.#options.settle(receipt, isStored ? done : { ...settlement, delayMs: retryMaxMs })
  }

  /** Releases the deliveries that are still being checked. */
  stop(): void {
    this.#isStopped = true
    if (this.#checking.size > 0)
      this.#options.runtime.timers.schedule(lastChecksMs, () => this.#releaseUnchecked())
  }

  /** Retries a store call until it succeeds, the delivery is lost, or the filter stops. */
  async #retryWhileHeld<Value>(
    receipt: string,
    call: () => Promise<Value>,
  ): Promise<Value | undefined> {
    const { timers, random } = this.#options.runtime
    for (let failures = 1; this.#checking.has(receipt) && !this.#isStopped; failures++) {
      try {
        return await (this.#options.outage?.track(call()) ?? call())
      } catch {
        // `track` has reported it.
        await sleep(timers, backoffMs(backoff, random, 'queue-note', failures))
      }
    }
    return undefined
  }

  /** @returns how to settle the delivery, or `undefined` to pass it to the consumer. */
  async #check(
    delivery: Delivery,
    copyRef: CopyRef | undefined,
    dueMs: number | undefined,
  ): Promise<Settlement | undefined> {
    const { publish, retryMaxMs, dedup } = this.#options
    const { receipt, message } = delivery
    const remainingMs = dueMs === undefined ? 0 : dueMs - this.#options.runtime.clock.wallMs()
    if (remainingMs > 0) {
      const delayed = { ...message, delayMs: Math.ceil(remainingMs) }
      const published = await this.#retryWhileHeld(receipt, () => publish(delayed))
      // The queue may be full: it is tried again, but not at once.
      return published === 'stored' ? done : { ...release, delayMs: Math.min(1_000, retryMaxMs) }
    }
    if (copyRef === undefined) return undefined
    const isAdmitted = await this.#retryWhileHeld(receipt, () =>
      dedup.admit(copyRef.key, copyRef.copy),
    )
    if (isAdmitted === false) return done
    return isAdmitted ? undefined : release
  }

  async #filterDelivery(delivery: Delivery, internal: InternalHeaders): Promise<void> {
    const { keyOf, receiver } = this.#options
    const { receipt } = delivery
    const { copy, dueMs, attempts, message } = internal
    const copyRef = copy === undefined ? undefined : { key: keyOf(message.id), copy }
    const settlement = await this.#check(delivery, copyRef, dueMs)
    const wasAbandoned = this.#abandoned.delete(receipt)
    if (wasAbandoned) return
    const isLost = !this.#checking.delete(receipt)
    const visible = { ...delivery, message, attempt: delivery.attempt + attempts }
    this.#held.set(receipt, { delivery: visible, copyRef })
    if (settlement === undefined && !isLost && !this.#isStopped) receiver.delivered(visible)
    else await this.settle(receipt, settlement ?? release)
  }

  /** Publishes a new copy for a retry delay that exceeds the broker's limit. The caller then acknowledges the old one. */
  async #republish({ delivery, copyRef }: HeldDelivery, delayMs: number, counts: boolean) {
    const { message, attempt } = delivery
    const headers = {
      ...message.headers,
      [attemptsHeader]: String(counts ? attempt : attempt - 1),
      ...(copyRef === undefined ? {} : { [copyHeader]: copyRef.copy }),
    }
    // If it fails, the message is retried after the longest delay that the broker has.
    const published = await this.#options
      .publish({ ...message, headers, delayMs })
      .catch(() => undefined)
    return published === 'stored'
  }

  /** Otherwise a silent record store would cost these messages an attempt, although no handler has seen them. */
  #releaseUnchecked(): void {
    for (const receipt of this.#checking) {
      this.#abandoned.add(receipt)
      this.#options.runtime.tasks.spawn('release a message', async () => {
        await this.#options.settle(receipt, release)
      })
    }
    this.#checking.clear()
  }
}
