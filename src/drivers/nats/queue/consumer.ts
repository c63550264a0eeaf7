/**
 * Pull consumer of one stream: fills its room, renews the lease of each message, and acknowledges.
 *
 * JetStream takes a late acknowledgement for that of the newest delivery. So each message has a local deadline, counted
 * from before it was asked for, after which nothing is sent about it.
 */
import { outcomeOf } from '../../../errors.ts'
import type { ReceiveOptions } from '../../../ports/queue-store.ts'
import { backoffMs } from '../../../runtime/backoff.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import { nanosPerMs, type Stream } from '../streams.ts'
import { type PulledMessage, pull } from './pull.ts'

export type Ending =
  /** The stream keeps the message and delivers it again. */
  | { readonly againInMs: number }
  /** The stream drops the message, but only after `copy` has stored it elsewhere. */
  | { readonly copy?: () => Promise<unknown> }

export interface StreamConsumerOptions extends ReceiveOptions {
  readonly client: NatsClient
  readonly runtime: Runtime
  readonly stream: Stream
  /** Makes sure that the durable consumer exists, with a lease of at least `ttlMs`. */
  prepare(): Promise<void>
  /** @param isWanted `false`: it came after `stop`, or without room. It must be ended all the same. */
  delivered(receipt: string, message: PulledMessage, isWanted: boolean): void
  lost(receipt: string): void
}

export interface StreamConsumer {
  end(receipt: string, how: (message: PulledMessage) => Ending): Promise<'settled' | 'lost'>
  /** Resolves when nothing is in flight. */
  stop(): Promise<void>
  /** Gives back what is in flight, and stops. */
  close(): Promise<void>
}

interface InFlight {
  readonly message: PulledMessage
  /** Local monotonic time before which the server's lease did not begin. */
  leasedAtMs: number
  state: 'held' | 'lost' | 'ending'
}

const pullMax = 1_000
const pullMsMax = 5_000
/** The consumer gives up at this share of its lease. */
const sureShare = 0.95
/** Two consumers that raise the lease at once can leave the shorter one, so each looks again. */
const prepareEveryMs = 30_000
const backoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const

export function streamConsumer(options: StreamConsumerOptions): StreamConsumer {
  const { client, stream, inFlightMax, ttlMs } = options
  const { clock, timers, random } = options.runtime
  const inFlight = new Map<string, InFlight>()
  const changed = notifier(timers)
  const stopping = new AbortController()
  const ended = new AbortController()
  const renewEveryMs = Math.floor(ttlMs / 4)
  const name = random.id('nats-consumer')
  const pulling = client.outages(`the consumer of the NATS stream ${stream.name}`)
  const renewing = client.outages(`the heartbeat for messages of the NATS stream ${stream.name}`)
  const settling = client.outages(`acknowledging messages of the NATS stream ${stream.name}`)
  let receipts = 0
  let isClosed = false

  const leftMs = ({ leasedAtMs }: InFlight): number =>
    leasedAtMs + ttlMs * sureShare - clock.monotonicMs()
  const pauseMs = (failures: number): number =>
    backoffMs(backoff, random, 'nats-consumer', failures)

  function accept(message: PulledMessage, leasedAtMs: number): void {
    const entry: InFlight = { message, leasedAtMs, state: 'held' }
    if (leftMs(entry) <= renewEveryMs) return // the process stood still: the message comes again
    const isWanted = !stopping.signal.aborted && inFlight.size < inFlightMax
    const receipt = `${name}:${receipts++}`
    inFlight.set(receipt, entry)
    options.delivered(receipt, message, isWanted)
  }

  async function fill(): Promise<void> {
    const { signal } = stopping
    const waitMs = Math.min(renewEveryMs, pullMsMax)
    for (let failures = 0, prepareAtMs = 0, prepares = 0; !signal.aborted; ) {
      try {
        if (failures > 0 || clock.monotonicMs() >= prepareAtMs) {
          await options.prepare()
          prepareAtMs = clock.monotonicMs() + Math.min(100 * 4 ** prepares++, prepareEveryMs)
        }
        await new Promise<void>((resolve) => timers.defer(resolve)) // one pull for the room of a turn
        if (signal.aborted) return
        changed.clear()
        const count = Math.min(pullMax, inFlightMax - inFlight.size)
        const askedMs = clock.monotonicMs()
        const arrived = (message: PulledMessage): void => accept(message, askedMs)
        if (count > 0) await pull(client, timers, { stream, count, waitMs, signal, arrived })
        else await changed.wait({ signal, timeoutMs: waitMs })
        failures = 0
        pulling.recovered()
      } catch (error) {
        if (!signal.aborted) pulling.failed(error)
        await sleep(timers, pauseMs(++failures), { signal }).catch(() => {})
      }
    }
  }

  function lose(receipt: string, entry: InFlight): void {
    entry.state = 'lost'
    options.lost(receipt)
  }

  function renew(entry: InFlight): void {
    const askedMs = clock.monotonicMs()
    const renewed = (): void => {
      // A late answer may be about another consumer's delivery.
      if (leftMs(entry) > 0) entry.leasedAtMs = Math.max(entry.leasedAtMs, askedMs)
    }
    renewing.track(client.request(entry.message.reply, '+WPI')).then(renewed, () => {}) // `track` reports it
  }

  async function keepLeases(): Promise<void> {
    const { signal } = ended
    while (!signal.aborted) {
      let nextMs = renewEveryMs
      for (const [receipt, entry] of inFlight) {
        if (entry.state !== 'held') continue
        const left = leftMs(entry)
        if (left <= 0) lose(receipt, entry)
        else {
          renew(entry)
          nextMs = Math.min(nextMs, Math.ceil(left))
        }
      }
      await sleep(timers, nextMs, { signal, background: true }).catch(() => {})
    }
  }

  /** Repeats the step while the message is ours. @returns whether it succeeded. */
  async function whileHeld(entry: InFlight, step: () => Promise<unknown>): Promise<boolean> {
    for (let failures = 1; leftMs(entry) > 0; failures++) {
      try {
        await settling.track(step())
        return true
      } catch {
        // `track` has reported it.
        if (isClosed) break
        await sleep(timers, pauseMs(failures))
      }
    }
    return false
  }

  async function acknowledge(entry: InFlight, ending: Ending): Promise<boolean> {
    const { reply } = entry.message
    if ('againInMs' in ending) {
      const delay = ending.againInMs * nanosPerMs
      return whileHeld(entry, () =>
        client.request(reply, delay > 0 ? `-NAK {"delay":${delay}}` : '-NAK').catch((error) => {
          // A repeat could take the message from its next consumer. At worst it waits for the end of its lease.
          if (outcomeOf(error) !== 'unknown') throw error
        }),
      )
    }
    if (ending.copy !== undefined && !(await whileHeld(entry, ending.copy))) return false
    return whileHeld(entry, () => client.request(reply, '+ACK'))
  }

  const end: StreamConsumer['end'] = async (receipt, how) => {
    const entry = inFlight.get(receipt)
    if (entry === undefined || entry.state === 'ending') return 'lost'
    const isHeld = entry.state === 'held'
    entry.state = 'ending'
    const isSettled = isHeld && (await acknowledge(entry, how(entry.message)))
    inFlight.delete(receipt)
    changed.notify()
    return isSettled ? 'settled' : 'lost'
  }

  async function run(): Promise<void> {
    void keepLeases()
    await fill()
    while (inFlight.size > 0) await changed.wait()
    ended.abort()
  }
  const running = run()

  return {
    end,
    stop() {
      stopping.abort()
      return running
    },
    close() {
      isClosed = true
      stopping.abort()
      for (const [receipt, { state }] of inFlight) {
        void end(receipt, () => ({ againInMs: 0 }))
        if (state === 'held') options.lost(receipt)
      }
      return running
    },
  }
}
