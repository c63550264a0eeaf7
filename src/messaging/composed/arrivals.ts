/**
 * Checks each delivery from a broker before the consumer gets it. It drops cancelled messages and duplicates, and republishes
 * a message whose long delay is not over.
 */

import type { OutageReports } from '../../ports/data/outage-reports.ts'
import type { Delivery, QueueMessage, Receiver, Settlement } from '../../ports/queue-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/index.ts'
import { sleep } from '../../runtime/index.ts'
import type { IdNotes } from './id-notes.ts'
import { attemptsHeader, noteHeader, type OwnHeaders, withoutOwnHeaders } from './own-headers.ts'

export interface ArrivalOptions {
  readonly runtime: Runtime
  readonly notes: IdNotes
  readonly receiver: Receiver
  readonly outage?: OutageReports | undefined
  keyOf(id: string): string
  publish(message: QueueMessage): Promise<unknown>
  settle(receipt: string, how: Settlement): Promise<'settled' | 'lost'>
  readonly retryMaxMs: number
}

export interface Arrival {
  /** The receiver to pass to the broker. */
  readonly receiver: Receiver
  settle(receipt: string, how: Settlement): Promise<'settled' | 'lost'>
  /** Releases the deliveries that are still being checked. */
  stop(): void
}

interface Noted {
  readonly key: string
  readonly copy: string
}
/** A delivery as the consumer got it. */
interface Held {
  readonly delivery: Delivery
  readonly noted: Noted | undefined
}

const done: Settlement = { outcome: 'done' }
const giveBack = { outcome: 'retry', delayMs: 0, counts: false } as const
const backoff = { baseMs: 20, capMs: 2_000, jitter: 'equal' } as const

export function arrivals(options: ArrivalOptions): Arrival {
  const { runtime, notes, receiver, keyOf, publish, retryMaxMs, outage } = options
  const { clock, timers, random } = runtime
  /** The receipts of deliveries that are being checked. */
  const looking = new Set<string>()
  const held = new Map<string, Held>()
  let isStopped = false

  /** Retries a store call until it succeeds, the delivery is lost, or the filter stops. */
  async function untilKnown<Value>(
    receipt: string,
    ask: () => Promise<Value>,
  ): Promise<Value | undefined> {
    for (let failures = 1; looking.has(receipt) && !isStopped; failures++) {
      try {
        return await (outage?.track(ask()) ?? ask())
      } catch {
        // `track` has reported it.
        await sleep(timers, backoffMs(backoff, random, 'queue-note', failures))
      }
    }
    return undefined
  }

  /** @returns how to settle the delivery, or `undefined` to pass it to the consumer. */
  async function look(
    delivery: Delivery,
    noted: Noted | undefined,
    dueMs: number | undefined,
  ): Promise<Settlement | undefined> {
    const { receipt, message } = delivery
    const leftMs = dueMs === undefined ? 0 : dueMs - clock.wallMs()
    if (leftMs > 0) {
      const again = { ...message, delayMs: Math.ceil(leftMs) }
      const published = await untilKnown(receipt, () => publish(again))
      // The queue may be full: it is tried again, but not at once.
      return published === 'stored' ? done : { ...giveBack, delayMs: Math.min(1_000, retryMaxMs) }
    }
    if (noted === undefined) return undefined
    const isWanted = await untilKnown(receipt, () => notes.admit(noted.key, noted.copy))
    if (isWanted === false) return done
    return isWanted ? undefined : giveBack
  }

  async function arrive(delivery: Delivery, own: OwnHeaders): Promise<void> {
    const { receipt } = delivery
    const { copy, dueMs, attempts, message } = own
    const noted = copy === undefined ? undefined : { key: keyOf(message.id), copy }
    const end = await look(delivery, noted, dueMs)
    const isHere = looking.delete(receipt) && !isStopped
    const seen = { ...delivery, message, attempt: delivery.attempt + attempts }
    held.set(receipt, { delivery: seen, noted })
    if (end === undefined && isHere) receiver.delivered(seen)
    else await settle(receipt, end ?? giveBack)
  }

  /** Publishes a new copy for a retry delay that exceeds the broker's limit. The caller then acknowledges the old one. */
  async function retryLate({ delivery, noted }: Held, delayMs: number, counts: boolean) {
    const { message, attempt } = delivery
    const headers = {
      ...message.headers,
      [attemptsHeader]: String(counts ? attempt : attempt - 1),
      ...(noted === undefined ? {} : { [noteHeader]: noted.copy }),
    }
    // If it fails, the message is retried after the longest delay that the broker has.
    const published = await publish({ ...message, headers, delayMs }).catch(() => undefined)
    return published === 'stored'
  }

  async function settle(receipt: string, how: Settlement): Promise<'settled' | 'lost'> {
    const own = held.get(receipt)
    held.delete(receipt)
    if (own === undefined || how.outcome !== 'retry') return options.settle(receipt, how)
    const { noted } = own
    // Update the record first, because a requeued message can be delivered at once. If that fails, `cancel` returns `false`
    // for it.
    if (noted !== undefined) await notes.returned(noted.key, noted.copy).catch(() => {})
    if (how.delayMs <= retryMaxMs) return options.settle(receipt, how)
    const isStored = await retryLate(own, how.delayMs, how.counts !== false)
    return options.settle(receipt, isStored ? done : { ...how, delayMs: retryMaxMs })
  }

  return {
    receiver: {
      delivered(delivery) {
        const own = withoutOwnHeaders(delivery.message)
        if (own.copy === undefined && own.dueMs === undefined) {
          held.set(delivery.receipt, { delivery, noted: undefined })
          receiver.delivered(delivery)
          return
        }
        looking.add(delivery.receipt)
        runtime.tasks.spawn('look at a message', () => arrive(delivery, own))
      },
      lost(receipt) {
        // The consumer has not seen a delivery that is being checked. It is settled when the check ends.
        if (!looking.delete(receipt)) receiver.lost(receipt)
      },
    },
    settle,
    stop() {
      isStopped = true
    },
  }
}
