/**
 * Pull request: asks a durable consumer for some messages, and ends when they have come or its time is over. The README
 * says why this is not the library's `fetch`.
 */
import type { JsMsg } from '@nats-io/jetstream'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import type { NatsMessage } from '../connection.ts'
import type { PullSource } from '../durables.ts'
import { permissionError } from '../errors.ts'
import { deliveredBlock, headerPairs } from '../headers.ts'
import { apiPrefixOf } from '../jetstream.ts'
import { pendingReadsOf } from '../pending-reads.ts'
import { nanosPerMs, type StreamMessage } from '../streams.ts'

export interface PulledMessage extends StreamMessage {
  readonly source: PullSource
  /** The subject for the acknowledgement. */
  readonly reply: string
  /** The number of deliveries, including this one. */
  readonly deliveries: number
}

export interface PullRequest {
  readonly source: PullSource
  readonly count: number
  /** With 0, the pull returns only messages that are already available. */
  readonly waitMs: number
  readonly signal?: AbortSignal
  arrived(message: PulledMessage): void
}

const graceMs = 2_000
/** The statuses for no messages and for a pull that timed out. */
const emptyStatuses = [404, 408]

/**
 * Pulls within the consumer's limits.
 * @returns The number of messages received.
 * @throws If the server sent neither a message nor an empty status.
 */
export async function pull(
  client: NatsClient,
  timers: Timers,
  request: PullRequest,
): Promise<number> {
  const { source, signal, arrived } = request
  const { stream, name } = source
  const count = Math.min(request.count, source.countMax)
  const waitMs = Math.min(request.waitMs, source.waitMsMax)
  const subject = `${apiPrefixOf(stream.domain)}.CONSUMER.MSG.NEXT.${stream.name}.${name}`
  const ended = notifier(timers)
  const inbox = client.inbox()
  let received = 0
  let end: Error | 'empty' | undefined
  function endWith(reason: Error | 'empty'): void {
    end ??= reason
    ended.notify()
  }
  const subscription = client.connection.subscribe(inbox, {
    callback(error, message) {
      if (error) endWith(permissionError(errorMessage(error), error))
      else if (!message.reply) endWith(parseStatus(source, message))
      else {
        arrived(toPulledMessage(source, message))
        received += 1
        if (received === count) ended.notify()
      }
    },
  })
  const stops = [client.onChange(ended.notify), client.onRefusal(subject, endWith)]
  try {
    const time = waitMs > 0 ? { expires: Math.ceil(waitMs * nanosPerMs) } : { no_wait: true }
    const bytesMax = pendingReadsOf(client.connection).pullBytes()
    const body = { batch: count, max_bytes: Math.min(bytesMax, source.bytesMax), ...time }
    client.connection.publish(subject, JSON.stringify(body), { reply: inbox })
    await ended.wait({ timeoutMs: waitMs + graceMs, signal })
    // Draining receives messages in transit, which would otherwise wait until their lease expires.
    if (received < count && end === undefined) {
      const drained = subscription.drain().catch(() => {}) // the error below reports it
      await settledWithin(timers, graceMs, drained)
    }
  } finally {
    for (const stop of stops) stop()
    subscription.unsubscribe()
  }
  if (received > 0 || end === 'empty') return received
  throw (
    end ?? new UnavailableError(`consumer ${name} of stream ${stream.name} did not answer a pull`)
  )
}

function parseStatus({ stream, name }: PullSource, message: NatsMessage): Error | 'empty' {
  const { code = 0, description = '' } = (message.headers ?? {}) as {
    readonly code?: number
    readonly description?: string
  }
  if (emptyStatuses.includes(code)) return 'empty'
  const Failure =
    code === 400 || /exceed/i.test(description) ? ConfigurationError : UnavailableError
  return new Failure(
    `consumer ${name} of stream ${stream.name} refused a pull: ${description || 'no responders'} (${code})`,
  )
}

/** The reply subject is `$JS.ACK.[domain.account.]stream.consumer.deliveries.sequence.delivery.nanoseconds.pending`. */
function toPulledMessage(source: PullSource, message: NatsMessage): PulledMessage {
  const { reply = '', data } = message
  const tokens = reply.split('.')
  const [deliveries, sequence, , nanos = ''] = tokens.slice(tokens.length === 9 ? 4 : 6)
  const full = message as unknown as Pick<JsMsg, 'subject' | 'headers'>
  return {
    source,
    reply,
    data,
    subject: full.subject,
    headers: headerPairs(
      () => full.headers,
      () => deliveredBlock(message),
    ),
    deliveries: Number(deliveries),
    sequence: Number(sequence),
    storedAtMs: Number(nanos.slice(0, -6)),
  }
}
