/**
 * The three streams of one queue, its settings and its length limit. The limit is not JetStream's `max_msgs`: lowering that
 * one deletes messages, and a full stream would refuse the copy that a retry makes.
 */

import type { StreamInfo } from '@nats-io/jetstream'
import type { QueueSettings, QueueStats } from '../../../ports/queue-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import { findDurable, ownDurable } from '../durables.ts'
import { decodeEnvelope, type Envelope, encodeEnvelope, encodePlain } from '../envelope.ts'
import { descriptionOf, type NatsStreams, type Stream } from '../streams.ts'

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

const lookEveryMs = 1_000
/** Longer than the gap between two pulls of a consumer. */
const pullGapMs = 100
/** Limits the delayed messages that `stats` reads, because each costs a request. */
const delayedReadMax = 100
/** If the stream has a size limit, it refuses messages and drops none. */
const kept = { discard: 'new' } as const
const work = { ...kept, retention: 'workqueue' } as const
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
  let room = 0
  let lookAtMs = 0
  let looking: Promise<boolean> | undefined

  const settingsOf = (info: StreamInfo): QueueSettings => ({
    ...queueDefaults,
    ...descriptionOf(info),
  })
  const ensure = () =>
    Promise.all([
      streams.ensure(ready, work),
      streams.ensure(delayed, work),
      streams.ensure(dead, kept),
    ])

  async function look(): Promise<boolean> {
    try {
      const [found] = await ensure()
      room = settingsOf(found).lengthMax - found.state.messages
      lookAtMs = clock.monotonicMs() + lookEveryMs
      return room > 0
    } finally {
      looking = undefined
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
      const found = await streams.message(delayed, from)
      if (found === undefined) break
      times.push(found.storedAtMs + (decodeEnvelope(found).delayMs ?? 0))
      from = found.sequence + 1
    }
    return times.filter((dueMs) => dueMs <= clock.wallMs())
  }

  return {
    ready,
    delayed,
    dead,
    async declare(wanted) {
      const [found] = await ensure()
      const known = settingsOf(found)
      const { lengthMax = known.lengthMax, retainMs = known.retainMs } = wanted
      if (lengthMax !== known.lengthMax || retainMs !== known.retainMs) {
        await streams.update(ready, found, { description: JSON.stringify({ lengthMax, retainMs }) })
        lookAtMs = 0
      }
      return { lengthMax, retainMs }
    },
    isUnattended,
    put: (stream, envelope) =>
      isPlain || envelope.message.body.length > envelopeBodyMax
        ? putPlain(stream, envelope)
        : streams.publish(stream, encodeEnvelope(envelope)),
    async admit() {
      if (room <= 0 || clock.monotonicMs() >= lookAtMs) looking ??= look()
      if (looking !== undefined && !(await looking)) return false
      room -= 1
      return true
    },
    async stats() {
      const counts = [ready, delayed, dead].map(
        async (one) => (await streams.find(one))?.state.messages,
      )
      const [all, later = 0, letters = 0] = await Promise.all(counts)
      const consumer = await findDurable(streams, ownDurable(ready))
      const held = consumer?.num_ack_pending ?? 0
      // Without a consumer, due messages are not moved, and delivered ones are not in flight.
      const isIdle = held + later > 0 && (await isUnattended())
      const due = isIdle && later > 0 ? await dueTimes() : []
      const abandoned = isIdle ? held : 0
      const from = abandoned > 0 ? 1 : (consumer?.delivered.stream_seq ?? 0) + 1
      const oldest = all ? await streams.message(ready, from) : undefined
      const nowMs = clock.wallMs()
      return {
        ready: (consumer?.num_pending ?? all ?? 0) + due.length + abandoned,
        oldestMs: nowMs - Math.min(nowMs, oldest?.storedAtMs ?? nowMs, ...due),
        delayed: Math.max(0, later - due.length),
        inFlight: held - abandoned,
        blocked: 0,
        dead: letters,
      }
    },
  }
}
