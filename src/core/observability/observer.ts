/**
 * The observer interface, through which code reports events, counters, measurements, spans and snapshots of its current state.
 * Without a listener, a report costs one call.
 */

import { errorFields } from '../errors/describe-error.ts'
import { InvalidArgumentError } from '../errors/errors.ts'
import { catchRejection } from '../runtime/lifecycle/guarded-call.ts'
import type { Runtime } from '../runtime/runtime.ts'

export interface Observer {
  /**
   * Reports an event, named in the past tense: `leaseLost`. Fields are small JSON values, and never secrets. Its level and
   * message are in `event-catalogue.ts`.
   */
  event(name: string, fields?: Fields): void
  /** Adds to a counter. `by` is 0 or more, default 1. Labels have few values. */
  count(name: string, labels?: Labels, by?: number): void
  /** Records one measurement, for a histogram: the unit is last in the name, `callMs`. */
  measure(name: string, value: number, labels?: Labels): void
  /**
   * Runs `work` as one span of a trace. What the work returns or throws is passed on; a throw marks the span
   * as failed. The work begins before this call returns.
   * @param outer the same span as the observers before this one have made it. Only `tellAll` gives it.
   */
  span<Result>(
    name: string,
    options: SpanOptions,
    work: (span: Span) => Promise<Result>,
    outer?: Span,
  ): Promise<Result>
  /**
   * Publishes a view of live state under `section`, which is read only on request. It must be bounded JSON, with 64-bit values
   * as text. While a read is pending, the previous value is shown for up to ten seconds.
   * @returns a function that removes the view.
   */
  snapshot(section: string, read: () => unknown | Promise<unknown>): () => void
  /**
   * Registers a command, named like a section: `traces/find`. Input and output are JSON, within `commandLimits`. The input is
   * untrusted and not validated.
   * @returns a function that removes the command.
   */
  command(name: string, options: { readonly access: CommandAccess }, run: Command): () => void
  /** Called once by `holdfast()`, for an observer that needs the node's clock or offers commands. */
  attach?(node: ObservedNode): void
  /** Set if its spans reuse the ids of other tracers. It is then called last. */
  readonly adoptsIds?: boolean
}

export interface ObservedNode {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly strict?: boolean | undefined
  /** Aborts when the node has stopped. */
  readonly signal: AbortSignal
}

/** `act`: it changes something, or shows bodies, inputs or heaps. */
export type CommandAccess = 'view' | 'act'
/** `signal` aborts when the caller times out. */
export type Command = (input: unknown, context: { readonly signal: AbortSignal }) => unknown

export type Labels = Readonly<Record<string, string>>
export type Fields = Readonly<Record<string, unknown>>

export interface SpanOptions {
  /** The span kind of OpenTelemetry. Default `internal`. */
  readonly kind?: 'internal' | 'client' | 'server' | 'producer' | 'consumer'
  /** The attributes with which the span starts. */
  readonly attributes?: Fields
  /** The remote parent: the `traceparent` that came with the call or the message. */
  readonly parent?: string | undefined
  /** The `tracestate` that came with `parent`. */
  readonly tracestate?: string | undefined
  /** The `traceparent` of each message of a batch, which has no single parent. */
  readonly links?: readonly string[]
}

export interface Span {
  /** W3C `traceparent`, to be sent along with what this span causes. `undefined` when tracing is off. */
  readonly traceparent: string | undefined
  readonly tracestate?: string | undefined
  /** The attribute `error.type` marks the span as failed. */
  set(name: string, value: string | number | boolean): void
  /** For a name that is known only later, such as the route of a request. */
  rename?(name: string): void
}

/** The span that work gets when tracing is off. */
export const noSpan: Span = { traceparent: undefined, set() {} }

/** An observer that ignores everything. */
export const silentObserver: Observer = {
  event() {},
  count() {},
  measure() {},
  span: (_name, _options, work) => work(noSpan),
  snapshot: () => () => {},
  command: () => () => {},
}

/**
 * Combines observers into one. Each may omit methods. An error that one throws never reaches the caller; the observers
 * after it get the event `observerFailed`.
 */
export function tellAll(observers: readonly Partial<Observer>[]): Observer {
  if (!Array.isArray(observers) || observers.some((one) => typeof one !== 'object' || !one)) {
    throw new InvalidArgumentError('tellAll() got no list of observers; expected [logger(pino())]')
  }
  const [first, ...rest] = (observers as readonly Partial<Observer>[]).toSorted(
    (one, other) => Number(one.adoptsIds ?? false) - Number(other.adoptsIds ?? false),
  )
  if (first === undefined) return silentObserver
  const next = rest.length === 0 ? silentObserver : tellAll(rest)
  const reportFailure = (name: string, error: unknown): void =>
    next.event('observerFailed', { event: name, ...errorFields(error) })
  /** An async observer fails later. */
  const watchRejection = (name: string, result: unknown): void => {
    if (result !== undefined) catchRejection(result, (error) => reportFailure(name, error))
  }
  return {
    event(name, fields) {
      try {
        watchRejection(name, first.event?.(name, fields))
      } catch (error) {
        reportFailure(name, error)
      }
      next.event(name, fields)
    },
    count(name, labels, by) {
      try {
        watchRejection(name, first.count?.(name, labels, by))
      } catch (error) {
        reportFailure(name, error)
      }
      next.count(name, labels, by)
    },
    measure(name, value, labels) {
      try {
        watchRejection(name, first.measure?.(name, value, labels))
      } catch (error) {
        reportFailure(name, error)
      }
      next.measure(name, value, labels)
    },
    span: chainSpans(first, next),
    attach(node) {
      first.attach?.(node)
      next.attach?.(node)
    },
    snapshot: (...args) => withdrawBoth(first.snapshot?.(...args), next.snapshot(...args)),
    command: (...args) => withdrawBoth(first.command?.(...args), next.command(...args)),
  }
}

function withdrawBoth(first: (() => void) | undefined, second: () => void): () => void {
  return () => {
    first?.()
    second()
  }
}

/**
 * Nests the spans of two observers: that of `first` is the outer one, that of `next` the inner one, and the work gets a span
 * that writes to both. Spans are on the path of every call, so an observer without `span` adds no wrapper.
 *
 * `before` is the span of the observers that precede `first` in the chain. Each observer is given the outermost span that has a
 * `traceparent`, so that it can adopt those ids. With OpenTelemetry and the trace recorder, for example, `tellAll` sorts the
 * recorder last, and it records its spans under the ids of OpenTelemetry.
 */
function chainSpans(first: Partial<Observer>, next: Observer): Observer['span'] {
  if (first.span === undefined) return next.span
  const span: Observer['span'] = first.span.bind(first)
  if (next.span === silentObserver.span) return span
  return (name, options, work, before) => {
    const within = (outer: Span) => {
      if (outer === noSpan) return next.span(name, options, work, before)
      const tracing = before?.traceparent === undefined ? outer : before
      return next.span(name, options, (inner) => work(combineSpans(outer, inner)), tracing)
    }
    return span(name, options, within, before)
  }
}

/** Writes to both spans, and propagates the trace context of the outer one if that has any. */
function combineSpans(outer: Span, inner: Span): Span {
  if (inner === noSpan) return outer
  const { traceparent, tracestate } = outer.traceparent === undefined ? inner : outer
  return {
    traceparent,
    tracestate,
    set(name, value) {
      outer.set(name, value)
      inner.set(name, value)
    },
    rename(name) {
      outer.rename?.(name)
      inner.rename?.(name)
    },
  }
}
