/**
 * Pull request: asks the durable consumer of a stream for some messages, and ends when they have come or its time is over.
 */
import { UnavailableError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { settledWithin } from '../../../runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import { consumerName, nanosPerMs, type Stream, type StreamMessage } from '../streams.ts'

export interface PulledMessage extends StreamMessage {
  /** Takes the acknowledgement. */
  readonly reply: string
  /** This one included. */
  readonly deliveries: number
}

export interface PullRequest {
  readonly stream: Stream
  readonly count: number
  readonly waitMs: number
  readonly signal: AbortSignal
  arrived(message: PulledMessage): void
}

/** The server drops a connection for which 64 MB wait. */
const bytesMax = 16 * 1024 * 1024
const graceMs = 2_000
const expiredStatus = 408

/** @throws {UnavailableError} nothing came, and the server did not say that there is nothing. */
export async function pull(
  client: NatsClient,
  timers: Timers,
  request: PullRequest,
): Promise<void> {
  const { stream, count, waitMs, signal, arrived } = request
  const ended = notifier(timers)
  const inbox = client.inbox()
  let got = 0
  let status: number | undefined
  const isComplete = (): boolean => got === count || status !== undefined
  const subscription = client.connection.subscribe(inbox, {
    callback(error, message) {
      if (error) status = 0
      else if (!message.reply) status = message.headers?.code ?? 0
      else {
        got += 1
        arrived(pulledMessage(message.reply, message.data))
      }
      if (isComplete()) ended.notify()
    },
  })
  const stopWatching = client.onChange(ended.notify)
  try {
    const subject = `$JS.API.CONSUMER.MSG.NEXT.${stream.name}.${consumerName}`
    const body = { batch: count, max_bytes: bytesMax, expires: waitMs * nanosPerMs }
    client.connection.publish(subject, JSON.stringify(body), { reply: inbox })
    await ended.wait({ timeoutMs: waitMs + graceMs, signal })
    // A message that is under way would otherwise wait for the end of its lease.
    if (!isComplete())
      await settledWithin(
        timers,
        graceMs,
        subscription.drain().catch(() => {}),
      )
  } finally {
    stopWatching()
    subscription.unsubscribe()
  }
  if (got > 0 || status === expiredStatus) return
  throw new UnavailableError(`a pull from ${stream.name} ended with status ${status ?? 'none'}`)
}

/** `$JS.ACK.[domain.account.]stream.consumer.deliveries.sequence.delivery.nanoseconds.pending` */
function pulledMessage(reply: string, data: Uint8Array): PulledMessage {
  const words = reply.split('.')
  const [deliveries, sequence, , nanos = ''] = words.slice(words.length === 9 ? 4 : 6)
  const storedAtMs = Number(nanos.slice(0, -6))
  return { reply, data, deliveries: Number(deliveries), sequence: Number(sequence), storedAtMs }
}
