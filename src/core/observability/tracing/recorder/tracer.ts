/**
 * The tracer of the recorder: it gives each span its ids and its parent, and times it. Inside another tracer it takes that
 * one's ids, so that the console and the user's own tools show the same trace.
 */
import { errorMessage, errorReport } from '../../../errors/describe-error.ts'
import type { AsyncContext } from '../../../runtime/lifecycle/async-context.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Observer, Span, SpanOptions } from '../../observer.ts'
import { readTraceparent } from '../../traceparent.ts'
import { errorTypeOf } from '../conventions.ts'
import { comesFromOutside, readTracestate } from '../propagation.ts'
import { SpanRecord } from './span-record.ts'
import type { BufferedTrace, TraceBuffer } from './trace-buffer.ts'

export function createTracer(
  { clock, random }: Pick<Runtime, 'clock' | 'random'>,
  context: AsyncContext<SpanRecord>,
  buffer: TraceBuffer,
  sampleShare: number,
): Observer['span'] {
  /** By the last 56 bits of the id, as OpenTelemetry does: all processes agree, and a smaller share is part of a larger. */
  const isSampled = (traceId: string): boolean =>
    sampleShare === 1 || Number.parseInt(traceId.slice(18, 31), 16) >= (1 - sampleShare) * 2 ** 52

  let spare: string | undefined

  /** One random id has enough bits for two span ids. */
  function newSpanId(): string {
    const drawn = spare ?? random.id('trace')
    spare = spare === undefined ? drawn.slice(16) : undefined
    return drawn.slice(0, 16)
  }

  function begin(name: string, options: SpanOptions, outer: Span | undefined): SpanRecord {
    const remote = readTraceparent(options.parent)
    const local = remote || comesFromOutside(options) ? undefined : context.getStore()
    const parent = remote ?? local
    const traceId = parent?.traceId ?? random.id('trace')
    const ids = readTraceparent(outer?.traceparent) ?? {
      traceId,
      spanId: newSpanId(),
      traceFlags: parent?.traceFlags ?? Number(isSampled(traceId)),
    }
    const span = new SpanRecord(name, options, ids, clock.monotonicMs())
    span.parentId = parent?.spanId
    span.tracestate = remote ? readTracestate(options.tracestate) : local?.tracestate
    return span
  }

  function end(span: SpanRecord, trace: BufferedTrace): void {
    span.endMs = clock.monotonicMs()
    buffer.onEnd(span, trace)
  }

  return (name, options, work, outer) => {
    const span = begin(name, options, outer)
    if (!isSampled(span.traceId)) return context.run(span, work, span)
    const trace = buffer.onStart(span)
    const onError = (error: unknown): never => {
      const type = errorTypeOf(error, options)
      if (type === undefined) span.set('refused', errorMessage(error))
      else span.fail(type, errorMessage(error), errorReport(error))
      end(span, trace)
      throw error
    }
    try {
      return Promise.resolve(context.run(span, work, span)).then((result) => {
        end(span, trace)
        return result
      }, onError)
    } catch (error) {
      return onError(error)
    }
  }
}
