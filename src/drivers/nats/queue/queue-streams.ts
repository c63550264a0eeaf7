/**
 * The three streams of one queue, its settings and its length limit. The limit is not JetStream's `max_msgs`: lowering that
 * one deletes messages, and a full stream would refuse the copy that a retry makes.
 */
import type { QueueSettings, QueueStats } from '../../../ports/queue-store.ts'
import type { Clock } from '../../../runtime/clock.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import {
  descriptionOf,
  type NatsStreams,
  type Stream,
  type StreamInfo,
  streamOf,
} from '../streams.ts'

export interface QueueStreams {
  readonly ready: Stream
  readonly delayed: Stream
  readonly dead: Stream
  /** Creates the streams that are missing. */
  declare(wanted: Partial<QueueSettings>): Promise<QueueSettings>
  /** Counts one more message. @returns `false`: the queue is full. */
  admit(): Promise<boolean>
  stats(): Promise<QueueStats>
}

const lookEveryMs = 1_000
const retention = 'workqueue'

export function queueStreams(
  streams: NatsStreams,
  clock: Clock,
  namespace: string,
  queue: string,
): QueueStreams {
  const ready = streamOf(namespace, queue, 'ready')
  const delayed = streamOf(namespace, queue, 'delayed')
  const dead = streamOf(namespace, queue, 'dead')
  let room = 0
  let lookAtMs = 0
  let looking: Promise<boolean> | undefined

  const settingsOf = (info: StreamInfo): QueueSettings => ({
    ...queueDefaults,
    ...descriptionOf(info),
  })
  const ensure = () =>
    Promise.all([
      streams.ensure(ready, { retention }),
      streams.ensure(delayed, { retention }),
      streams.ensure(dead, {}),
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
    async admit() {
      if (room <= 0 || clock.monotonicMs() >= lookAtMs) looking ??= look()
      if (looking !== undefined && !(await looking)) return false
      room -= 1
      return true
    },
    async stats() {
      const [all, later, letters] = await ensure()
      const consumer = await streams.consumer(ready)
      const oldest = await streams.message(ready, (consumer?.delivered.stream_seq ?? 0) + 1)
      return {
        ready: consumer?.num_pending ?? all.state.messages,
        oldestMs: oldest === undefined ? 0 : Math.max(0, clock.wallMs() - oldest.storedAtMs),
        delayed: later.state.messages,
        inFlight: consumer?.num_ack_pending ?? 0,
        blocked: 0,
        dead: letters.state.messages,
      }
    },
  }
}
