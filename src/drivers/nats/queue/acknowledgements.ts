/**
 * Acknowledgements of pulled messages. Each is confirmed by the server, and retried while the message's lease lasts.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import { nanosPerMs, type Stream } from '../streams.ts'
import type { PulledMessage } from './pull.ts'

export type AckAction =
  /** The stream keeps the message and delivers it again. */
  | { readonly againInMs: number }
  /** The stream drops the message, but only after `copy` has stored it elsewhere. */
  | {
      readonly copy?: () => Promise<unknown>
      /** If the copy can never be stored, the stream keeps the message and delivers it again after this time. */
      readonly otherwiseInMs?: number
    }

export interface InFlightMessage {
  readonly message: PulledMessage
  /** A lower bound on the start of the server's lease, in local monotonic time. */
  leasedAtMs: number
  state: 'held' | 'lost' | 'ending'
}

export interface AcknowledgementOptions {
  readonly client: NatsClient
  readonly timers: Timers
  readonly stream: Stream
  /** The time until the lease ends. */
  leftMs(entry: InFlightMessage): number
  pauseMs(failures: number): number
  isClosed(): boolean
}

/** Each resolves with whether the message is settled. */
export interface Acknowledgements {
  acknowledge(entry: InFlightMessage, action: AckAction): Promise<boolean>
  /** Sends only the positive acknowledgement. */
  confirm(entry: InFlightMessage): Promise<boolean>
}

const ack = new TextEncoder().encode('+ACK')
const refusedCopyMs = 30_000

export function acknowledgements(options: AcknowledgementOptions): Acknowledgements {
  const { client, timers, stream, leftMs, pauseMs, isClosed } = options
  const settling = client.outages(`acknowledging messages of the NATS stream ${stream.name}`)
  const copying = client.outages(
    `copying retries and dead letters of the NATS stream ${stream.name}`,
  )

  /** Retries the step while the lease lasts. Returns `refused` for a permanent error. */
  async function retryWhileHeld(
    entry: InFlightMessage,
    outage: Outage,
    step: () => Promise<unknown>,
  ): Promise<'done' | 'refused' | 'lost'> {
    for (let failures = 1; leftMs(entry) > 0; failures++) {
      try {
        await outage.track(step())
        return 'done'
      } catch (error) {
        // `track` has reported it.
        if (outcomeOf(error) === 'invalid') return 'refused'
        if (isClosed()) break
        await sleep(timers, pauseMs(failures))
      }
    }
    return 'lost'
  }

  async function nak(entry: InFlightMessage, delayMs: number): Promise<boolean> {
    const payload = delayMs > 0 ? `-NAK {"delay":${delayMs * nanosPerMs}}` : '-NAK'
    const step = () =>
      client.request(entry.message.reply, payload).catch((error) => {
        // A repeat could take the message from its next consumer. At worst it waits for the end of its lease.
        if (outcomeOf(error) !== 'unknown') throw error
      })
    return (await retryWhileHeld(entry, settling, step)) === 'done'
  }

  async function acknowledge(entry: InFlightMessage, action: AckAction): Promise<boolean> {
    if ('againInMs' in action) return nak(entry, action.againInMs)
    const { copy, otherwiseInMs } = action
    const copied = copy === undefined ? 'done' : await retryWhileHeld(entry, copying, copy)
    if (copied === 'refused') {
      // The stream keeps the message either way. That counts as settled only if the caller allowed for it.
      return (await nak(entry, otherwiseInMs ?? refusedCopyMs)) && otherwiseInMs !== undefined
    }
    return copied === 'done' && confirm(entry)
  }

  async function confirm(entry: InFlightMessage): Promise<boolean> {
    await client.nextTick()
    const step = () => client.request(entry.message.reply, ack)
    return (await retryWhileHeld(entry, settling, step)) === 'done'
  }

  return { acknowledge, confirm }
}
