/**
 * Publishes events and spans on `node:diagnostics_channel` for monitoring tools: a channel such as `holdfast:messageFailed`
 * for an event, and a `TracingChannel` `holdfast:NAME` for a span. A channel without subscribers costs one check.
 */
import { channel, type TracingChannel, tracingChannel } from 'node:diagnostics_channel'
import {
  type Fields,
  noSpan,
  type Observer,
  type Span,
  type SpanOptions,
} from '../../../observability/observer.ts'

/** The message that subscribers of a span get. It is the same object on each of the span's channels. */
export interface SpanMessage {
  readonly name: string
  readonly kind: NonNullable<SpanOptions['kind']>
  readonly parent: string | undefined
  readonly attributes: Record<string, unknown>
  error?: unknown
  result?: unknown
}

/** Bounds the cache in case a name contains data. Node itself collects unused channels. */
const channelsMax = 2_000

/** Creates an observer that publishes events and spans on `node:diagnostics_channel`, as `holdfast:NAME`. */
export function diagnosticsChannels(): Pick<Observer, 'event' | 'span'> {
  const events = memoize((name) => channel(`holdfast:${name}`))
  const spans = memoize((name) => tracingChannel<SpanMessage>(`holdfast:${name}`))

  return {
    event(name: string, fields: Fields = {}) {
      const target = events(name)
      if (target.hasSubscribers) target.publish(fields)
    },
    span(name, options, work) {
      const channels = spans(name)
      return channels.hasSubscribers ? runTraced(channels, name, options, work) : work(noSpan)
    },
  }
}

/** Publishes in the same order as `TracingChannel.tracePromise`. */
async function runTraced<Result>(
  channels: TracingChannel<SpanMessage>,
  name: string,
  { kind = 'internal', attributes, parent }: SpanOptions,
  work: (span: Span) => Promise<Result>,
): Promise<Result> {
  const message: SpanMessage = { name, kind, parent, attributes: { ...attributes } }
  const span: Span = {
    traceparent: undefined,
    set(attribute, value) {
      message.attributes[attribute] = value
    },
  }
  // `runStores` lets a subscriber bind an AsyncLocalStorage, which then holds for all that the work does.
  const running = channels.start.runStores(message, async () => work(span))
  channels.end.publish(message)
  try {
    message.result = await running
    channels.asyncStart.publish(message)
    return message.result as Result
  } catch (error) {
    message.error = error
    channels.error.publish(message)
    channels.asyncStart.publish(message)
    throw error
  } finally {
    channels.asyncEnd.publish(message)
  }
}

function memoize<Value>(make: (name: string) => Value): (name: string) => Value {
  const cache = new Map<string, Value>()
  return (name) => {
    const cached = cache.get(name)
    if (cached !== undefined) return cached
    const value = make(name)
    if (cache.size < channelsMax) cache.set(name, value)
    return value
  }
}
