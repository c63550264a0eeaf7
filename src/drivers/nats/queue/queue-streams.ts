/**
 * The three streams of one queue, its settings and its length limit. The limit is not JetStream's `max_msgs`: lowering that
 * one deletes messages, and a full stream would refuse the copy that a retry makes.
 */

import type { StreamInfo } from '@nats-io/jetstream'
import type { QueueSettings, QueueStats } from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import { findDurable, ownDurable } from '../durables.ts'
import { decodeEnvelope, type Envelope, encodeEnvelope, encodePlain } from '../envelope.ts'
import { type NatsStreams, parseDescription, type Stream } from '../streams.ts'

export interface QueueStreams {
  readonly ready: Stream
  readonly delayed: Stream
  readonly dead: Stream
  /** Creates the streams that are missing. */
  declare(wanted: Partial<QueueSettings>): Promise<QueueSettings>
  /** Counts one more message. @returns `false`: the queue is full. */
  admit(): Promise<boolean>
  /** Stores the message in one of the three streams. */
  put(stream: Stream, envelope: Envelope): Promise<unknown>
  /** Whether no consumer runs. */
  isUnattended(): Promise<boolean>
  stats(): Promise<QueueStats>
}

const refreshEveryMs = 1_000
/** Longer than the gap between two pulls of a consumer. */
const pullGapMs = 100
/** Limits the delayed messages that `stats` reads, because each costs a request. */
const delayedReadMax = 100
/** If the stream has a size limit, it refuses messages and drops none. */
const discardNew = { discard: 'new' } as const
const workQueue = { ...discardNew, retention: 'workqueue' } as const
/** Only other programs send more. As Base64 in an envelope it might no longer fit `max_payload`. */
const envelopeBodyMax = 262_144

export function queueStreams(
  streams: NatsStreams,
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  queue: string,
  isPlain: boolean,
): QueueStreams {
  const ready = streams.named(queue, 'ready')
  const delayed = streams.named(queue, 'delayed')
  const dead = streams.named(queue, 'dead')
  /** How many more messages this process may send, as of the last refresh. Other senders can overshoot the limit. */
  let capacity = 0
  let refreshAtMs = 0
  let refreshing: Promise<boolean> | undefined

  const settingsOf = (info: StreamInfo): QueueSettings => ({
    ...queueDefaults,
    ...parseDescription(info),
  })
  const ensure = () =>
    Promise.all([
      streams.ensure(ready, workQueue),
      streams.ensure(delayed, workQueue),
      streams.ensure(dead, discardNew),
    ])

  async function refreshCapacity(): Promise<boolean> {
    try {
      const [info] = await ensure()
      capacity = settingsOf(info).lengthMax - info.state.messages
      refreshAtMs = clock.monotonicMs() + refreshEveryMs
      return capacity > 0
    } finally {
      refreshing = undefined
    }
  }

  /** Each consumer also pulls from the delayed stream, even while all its handlers are busy. */
  async function isUnattended(): Promise<boolean> {
    const isIdle = async () => !(await findDurable(streams, ownDurable(delayed)))?.num_waiting
    return (await isIdle()) && sleep(timers, pullGapMs).then(isIdle)
  }

  /** Ids are deduplicated in records. The stream would also drop a retry, and a message that follows a cancelled one. */
  async function putPlain(stream: Stream, envelope: Envelope): Promise<void> {
    const { duplicate } = await streams.publish(stream, encodePlain(envelope))
    if (duplicate) await streams.publish(stream, encodePlain(envelope, false))
  }

  /** The times at which the first delayed messages fell due. */
  async function dueTimes(): Promise<readonly number[]> {
    const times: number[] = []
    for (let read = 0, from = 1; read < delayedReadMax; read += 1) {
      const message = await streams.message(delayed, from)
      if (message === undefined) break
      times.push(message.storedAtMs + (decodeEnvelope(message).delayMs ?? 0))
      from = message.sequence + 1
    }
    return times.filter((dueMs) => dueMs <= clock.wallMs())
  }

  return {
    ready,
    delayed,
    dead,
    async declare(wanted) {
      const [info] = await ensure()
      const current = settingsOf(info)
      const { lengthMax = current.lengthMax, retainMs = current.retainMs } = wanted
      if (lengthMax !== current.lengthMax || retainMs !== current.retainMs) {
        await streams.update(ready, info, { description: JSON.stringify({ lengthMax, retainMs }) })
        refreshAtMs = 0
      }
      return { lengthMax, retainMs }
    },
    isUnattended,
    put: (stream, envelope) =>
      isPlain || envelope.message.body.length > envelopeBodyMax
        ? putPlain(stream, envelope)
        : streams.publish(stream, encodeEnvelope(envelope)),
    async admit() {
      if (capacity <= 0 || clock.monotonicMs() >= refreshAtMs) refreshing ??= refreshCapacity()
      if (refreshing !== undefined && !(await refreshing)) return false
      capacity -= 1
      return true
    },
    async stats() {
      const counts = [ready, delayed, dead].map(
        async (stream) => (await streams.find(stream))?.state.messages,
      )
      const [all, delayedCount = 0, deadCount = 0] = await Promise.all(counts)
      const consumer = await findDurable(streams, ownDurable(ready))
      const held = consumer?.num_ack_pending ?? 0
      // Without a consumer, due messages are not moved, and delivered ones are not in flight.
      const isIdle = held + delayedCount > 0 && (await isUnattended())
      const due = isIdle && delayedCount > 0 ? await dueTimes() : []
      const abandoned = isIdle ? held : 0
      const from = abandoned > 0 ? 1 : (consumer?.delivered.stream_seq ?? 0) + 1
      const oldest = all ? await streams.message(ready, from) : undefined
      const nowMs = clock.wallMs()
      return {
        ready: (consumer?.num_pending ?? all ?? 0) + due.length + abandoned,
        oldestMs: nowMs - Math.min(nowMs, oldest?.storedAtMs ?? nowMs, ...due),
        delayed: Math.max(0, delayedCount - due.length),
        inFlight: held - abandoned,
        blocked: 0,
        dead: deadCount,
      }
    },
  }
}
