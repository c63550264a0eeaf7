/**
 * Context propagation: the W3C headers that go with a call, a message or a stored record, so that the work it causes joins the
 * same trace. Baggage is not propagated, because it would let outside callers write into the requests of internal services.
 */

import type { Fields, Observer, Span, SpanOptions } from '../observer.ts'
import { messageAttributes } from './conventions.ts'

/** As they are sent and stored. */
export type TraceHeaders = { readonly traceparent?: string; readonly tracestate?: string }

/** A span, the headers of a message, or a stored record. */
type Carrier = Partial<Pick<Span, 'traceparent' | 'tracestate'>>

/** @returns `undefined` when tracing is off. */
export function traceHeaders({ traceparent, tracestate }: Carrier): TraceHeaders | undefined {
  if (traceparent === undefined) return undefined
  return tracestate === undefined ? { traceparent } : { traceparent, tracestate }
}

/** The options of a span whose parent is in these headers. */
export function childSpanOptions(
  headers: Carrier | undefined,
  kind: NonNullable<SpanOptions['kind']>,
  attributes: Fields,
): SpanOptions {
  return { kind, attributes, parent: headers?.traceparent, tracestate: headers?.tracestate }
}

const ended = Promise.resolve()

/** Marks the moment at which a message is made for later. It does not wait, so it fits a synchronous transaction. */
export function creationContext(
  observer: Pick<Observer, 'span'>,
  destination: string,
  id: string,
): TraceHeaders | undefined {
  const attributes = messageAttributes('create', destination, id)
  let headers: TraceHeaders | undefined
  const ending = observer.span(
    `create ${destination}`,
    { kind: 'producer', attributes },
    (span) => {
      headers = traceHeaders(span)
      return ended
    },
  )
  // Without a tracer, a loop over a million messages must not queue a million reactions.
  if (ending !== ended) ending.catch(() => {})
  return headers
}

/**
 * Sockets and polling loops inherit the asynchronous context of the request that happened to open them. So work that comes
 * from outside never takes the active span for its parent.
 */
export const comesFromOutside = ({ kind }: SpanOptions): boolean =>
  kind === 'server' || kind === 'consumer'

const member =
  /^(?:[a-z][\da-z_*/-]{0,255}|[\da-z][\da-z_*/-]{0,240}@[a-z][\da-z_*/-]{0,13})=[ -+\--<>-~]{1,256}$/
const tracestateLengthMax = 512

/**
 * A list that is too long loses its large members first, then its last ones.
 * https://www.w3.org/TR/trace-context/#tracestate-header
 * @returns `undefined` if it is empty or malformed.
 */
export function readTracestate(header: string | undefined): string | undefined {
  if (typeof header !== 'string' || header.length > 16_384) return undefined
  const members = header.split(',').flatMap((entry) => entry.trim() || [])
  if (members.length > 32 || !members.every((entry) => member.test(entry))) return undefined
  if (new Set(members.map((entry) => entry.split('=')[0])).size < members.length) return undefined
  while (members.join().length > tracestateLengthMax) {
    const largeOrLast = members.findLastIndex((entry) => entry.length > 128)
    members.splice(largeOrLast, 1)
  }
  return members.join() || undefined
}
