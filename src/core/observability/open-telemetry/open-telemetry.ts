/**
 * The bridge to OpenTelemetry. It passes on spans and metrics, and adds events to the active span. Your SDK samples and
 * exports them.
 */

import { describeError, errorMessage, errorReport } from '../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../errors/errors.ts'
import { levelOf } from '../event-catalogue.ts'
import type { Fields, Observer, Span, SpanOptions } from '../observer.ts'
import { readTraceparent, type TraceContext, writeTraceparent } from '../traceparent.ts'
import { errorTypeOf } from '../tracing/conventions.ts'
import { comesFromOutside, readTracestate } from '../tracing/propagation.ts'
import { type Meter, telemetryInstruments } from './instruments.ts'

type Attributes = Record<string, string | number | boolean>

interface TelemetrySpan {
  spanContext(): TraceContext & { readonly traceState?: { serialize(): string } }
  updateName(name: string): unknown
  setAttribute(name: string, value: string | number | boolean): unknown
  addEvent(name: string, attributes?: Attributes): unknown
  recordException(error: Error): void
  setStatus(status: { code: number; message?: string }): unknown
  end(): void
}

/** The part of `@opentelemetry/api` 1.x that is used, declared here so that the package stays optional. */
export interface OpenTelemetryApi<Context> {
  readonly ROOT_CONTEXT: Context
  readonly context: { active(): Context }
  createTraceState?(header: string): unknown
  readonly trace: {
    getTracer(name: string): {
      startActiveSpan<Result>(
        name: string,
        options: { kind?: number; attributes?: Attributes; links?: { context: TraceContext }[] },
        context: Context,
        work: (span: TelemetrySpan) => Result,
      ): Result
    }
    getActiveSpan(): TelemetrySpan | undefined
    setSpanContext(context: Context, parent: TraceContext & { isRemote?: boolean }): Context
  }
  readonly metrics: { getMeter(name: string): Meter }
}

/** `SpanKind` and `SpanStatusCode` of the package. */
const kinds = { internal: 0, server: 1, client: 2, producer: 3, consumer: 4 } as const
const failedStatus = 2

/**
 * An observer that passes spans, counters, histograms and gauges to your OpenTelemetry SDK. `api` is `import * as api from
 * '@opentelemetry/api'`.
 */
export function openTelemetry<Context>(
  api: OpenTelemetryApi<Context>,
): Pick<Observer, 'event' | 'count' | 'measure' | 'span' | 'snapshot'> {
  if (typeof api?.trace?.getTracer !== 'function') {
    throw new InvalidArgumentError(
      "openTelemetry() got no API; expected: import * as api from '@opentelemetry/api'",
    )
  }
  return {
    event(name, fields = {}) {
      const span = api.trace.getActiveSpan()
      span?.addEvent(name, { level: levelOf(name, fields), ...toAttributes(fields) })
    },
    ...telemetryInstruments(() => api.metrics.getMeter('holdfast')),
    span(name, options, work) {
      const { kind = 'internal', attributes = {} } = options
      const links = (options.links ?? [])
        .flatMap((link) => readTraceparent(link) ?? [])
        .map((context) => ({ context }))
      const spanOptions = { kind: kinds[kind], attributes: toAttributes(attributes), links }
      const tracer = api.trace.getTracer('holdfast')
      return tracer.startActiveSpan(name, spanOptions, parentContext(api, options), (span) =>
        runInSpan(span, options, work),
      )
    },
  }
}

/** A remote parent takes precedence over the active context. */
function parentContext<Context>(api: OpenTelemetryApi<Context>, options: SpanOptions): Context {
  const remote = readTraceparent(options.parent)
  const base = comesFromOutside(options) ? api.ROOT_CONTEXT : api.context.active()
  if (remote === undefined) return base
  const state = readTracestate(options.tracestate)
  const parent = { ...remote, isRemote: true, traceState: state && api.createTraceState?.(state) }
  return api.trace.setSpanContext(base, parent)
}

async function runInSpan<Result>(
  span: TelemetrySpan,
  options: SpanOptions,
  work: (span: Span) => Promise<Result>,
): Promise<Result> {
  try {
    return await work({
      traceparent: traceparentOf(span),
      tracestate: readTracestate(span.spanContext().traceState?.serialize()),
      set(name, value) {
        span.setAttribute(name, value)
        if (name === 'error.type') span.setStatus({ code: failedStatus })
      },
      rename: (name) => void span.updateName(name),
    })
  } catch (error) {
    const type = errorTypeOf(error, options)
    const message = errorMessage(error)
    if (type === undefined) span.setAttribute('refused', message)
    else {
      span.setAttribute('error.type', type)
      const { name = 'Error', code } = describeError(error)
      span.recordException({ name, message, stack: errorReport(error), ...(code && { code }) })
      span.setStatus({ code: failedStatus, message })
    }
    throw error
  } finally {
    span.end()
  }
}

/** Without a started SDK the package gives spans whose ids are zeros: nothing to pass on. */
function traceparentOf(span: TelemetrySpan): string | undefined {
  const header = writeTraceparent(span.spanContext())
  return readTraceparent(header) === undefined ? undefined : header
}

/** OpenTelemetry takes flat values only. */
function toAttributes(fields: Fields): Attributes {
  const flat: Attributes = {}
  for (const [name, value] of Object.entries(fields)) {
    if (value === undefined || value === null) continue
    const isFlat = typeof value === 'number' || typeof value === 'boolean'
    flat[name] = isFlat ? value : String(value)
  }
  return flat
}
