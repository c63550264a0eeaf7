/**
 * Acknowledgements of pulled messages. Each is confirmed by the server, and retried while the message's lease lasts.
 */
import { outcomeOf } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import { nanosPerMs, type Stream } from '../streams.ts'
import type { PulledMessage } from './pull.ts'

export type Ending =
  /** The stream keeps the message and delivers it again. */
  | { readonly againInMs: number }
  /** The stream drops the message, but only after `copy` has stored it elsewhere. */
  | {
      readonly copy?: () => Promise<unknown>
      /** If the copy can never be stored, the stream keeps the message and delivers it again after this time. */
      readonly otherwiseInMs?: number
    }

export interface InFlight {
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
  leftMs(entry: InFlight): number
  pauseMs(failures: number): number
  isClosed(): boolean
}

/** Each resolves with whether the message is settled. */
export interface Acknowledgements {
  acknowledge(entry: InFlight, ending: Ending): Promise<boolean>
  /** Sends only the positive acknowledgement. */
  confirm(entry: InFlight): Promise<boolean>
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
  async function whileHeld(
    entry: InFlight,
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

  async function giveBack(entry: InFlight, delayMs: number): Promise<boolean> {
    const word = delayMs > 0 ? `-NAK {"delay":${delayMs * nanosPerMs}}` : '-NAK'
    const step = () =>
      client.request(entry.message.reply, word).catch((error) => {
        // A repeat could take the message from its next consumer. At worst it waits for the end of its lease.
        if (outcomeOf(error) !== 'unknown') throw error
      })
    return (await whileHeld(entry, settling, step)) === 'done'
  }

  async function acknowledge(entry: InFlight, ending: Ending): Promise<boolean> {
    if ('againInMs' in ending) return giveBack(entry, ending.againInMs)
    const { copy, otherwiseInMs } = ending
    const copied = copy === undefined ? 'done' : await whileHeld(entry, copying, copy)
    if (copied === 'refused') {
      return (await giveBack(entry, otherwiseInMs ?? refusedCopyMs)) && otherwiseInMs !== undefined
    }
    return copied === 'done' && confirm(entry)
  }

  async function confirm(entry: InFlight): Promise<boolean> {
    await client.nextTurn()
    const step = () => client.request(entry.message.reply, ack)
    return (await whileHeld(entry, settling, step)) === 'done'
  }

  return { acknowledge, confirm }
}
