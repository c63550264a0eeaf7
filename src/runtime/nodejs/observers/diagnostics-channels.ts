/**
 * Publishes events and spans on `node:diagnostics_channel` for monitoring tools: a channel such as `holdfast:messageFailed`
 * for an event, and a `TracingChannel` `holdfast:NAME` for a span. A channel without subscribers costs one check.
 */
import { type Channel, channel } from 'node:diagnostics_channel'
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

type SpanChannels = Readonly<Record<'start' | 'end' | 'asyncStart' | 'asyncEnd' | 'error', Channel>>

/** Bounds the cache in case a name contains data. Node itself collects unused channels. */
const channelsMax = 2_000

/** Creates an observer that publishes events and spans on `node:diagnostics_channel`, as `holdfast:NAME`. */
export function diagnosticsChannels(): Pick<Observer, 'event' | 'span'> {
  const events = remembered((name) => channel(`holdfast:${name}`))
  const spans = remembered(spanChannels)

  return {
    event(name: string, fields: Fields = {}) {
      const found = events(name)
      if (found.hasSubscribers) found.publish(fields)
    },
    span(name, options, work) {
      const found = spans(name)
      // Not `TracingChannel.hasSubscribers`: early versions of Node 20 do not have it.
      const isHeard =
        found.start.hasSubscribers ||
        found.end.hasSubscribers ||
        found.asyncStart.hasSubscribers ||
        found.asyncEnd.hasSubscribers ||
        found.error.hasSubscribers
      return isHeard ? traced(found, name, options, work) : work(noSpan)
    },
  }
}

function spanChannels(name: string): SpanChannels {
  const at = (point: string): Channel => channel(`tracing:holdfast:${name}:${point}`)
  return {
    start: at('start'),
    end: at('end'),
    asyncStart: at('asyncStart'),
    asyncEnd: at('asyncEnd'),
    error: at('error'),
  }
}

/** Publishes in the same order as `TracingChannel.tracePromise`. */
async function traced<Result>(
  channels: SpanChannels,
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

function remembered<Value>(make: (name: string) => Value): (name: string) => Value {
  const known = new Map<string, Value>()
  return (name) => {
    const found = known.get(name)
    if (found !== undefined) return found
    const made = make(name)
    if (known.size < channelsMax) known.set(name, made)
    return made
  }
}
