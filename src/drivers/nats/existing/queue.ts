/**
 * Settings and counts of a queue on an existing stream. What the user may not ask for is left out.
 */
import type { QueueSettings, QueueStats } from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import { findDurable } from '../durables.ts'
import { ifPermitted } from '../errors.ts'
import type { QueueStreams } from '../queue/queue-streams.ts'
import type { NatsStreams } from '../streams.ts'
import type { Destination } from './destination.ts'

/** Checks the stream and a named consumer, and changes nothing. */
export async function existingSettings(
  external: Destination,
  { retainMs = queueDefaults.retainMs }: Partial<QueueSettings>,
): Promise<QueueSettings> {
  const { max_msgs = 0 } = (await ifPermitted(external.info()))?.config ?? {}
  if (!external.durable().isOurs) await ifPermitted(external.open(undefined, 0))
  return { lengthMax: max_msgs > 0 ? max_msgs : queueDefaults.lengthMax, retainMs }
}

/** Before the first consumer, all messages on the subject wait. */
async function storedCount(streams: NatsStreams, external: Destination): Promise<number> {
  const { stream } = external
  const { messages } = (await external.info()).state
  if (stream.subject === '>' || messages === 0) return messages
  const { state } = await streams.call(stream, 'count the messages of', (api) =>
    api.streams.info(stream.name, { subjects_filter: stream.subject }),
  )
  return Object.values(state.subjects ?? {}).reduce((sum, count) => sum + count, 0)
}

export async function existingStats(
  streams: NatsStreams,
  { clock }: Runtime,
  external: Destination,
  managed: QueueStreams,
): Promise<QueueStats> {
  const [consumer, copies] = await Promise.all([
    findDurable(streams, external.durable()),
    ifPermitted(managed.stats()),
  ])
  const { num_ack_pending: held = 0, num_waiting: pulls = 0 } = consumer ?? {}
  const isIdle = held > 0 && pulls === 0 && copies !== undefined && (await managed.isUnattended())
  const abandoned = isIdle ? held : 0
  const ready = (consumer?.num_pending ?? (await storedCount(streams, external))) + abandoned
  const from = ((isIdle ? consumer?.ack_floor : consumer?.delivered)?.stream_seq ?? 0) + 1
  const read = {
    ...external.stream,
    subject: consumer?.config.filter_subject || external.stream.subject,
  }
  const oldest = ready > 0 ? await ifPermitted(streams.message(read, from)) : undefined
  const oldestMs = oldest === undefined ? 0 : clock.wallMs() - oldest.storedAtMs
  return {
    ready: ready + (copies?.ready ?? 0),
    oldestMs: Math.max(oldestMs, copies?.oldestMs ?? 0),
    delayed: copies?.delayed ?? 0,
    inFlight: held - abandoned + (copies?.inFlight ?? 0),
    blocked: 0,
    dead: copies?.dead ?? 0,
  }
}
