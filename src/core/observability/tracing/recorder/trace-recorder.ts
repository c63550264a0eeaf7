/**
 * The trace recorder: an observer that keeps the recent, slow and failed traces of its process in memory. It needs no SDK
 * and no server. The console asks all processes and puts their parts together.
 *
 * Not promised: a whole trace. Each process decides alone what it keeps, and forgets all when it ends.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { errorMessage, errorReport } from '../../../errors/describe-error.ts'
import { ConfigurationError } from '../../../errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireList,
  requireNumber,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../options/option-names.ts'
import type { Clock } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { textMatcher } from '../../../runtime/text/text-match.ts'
import { type Observer, type Span, type SpanOptions, silentObserver } from '../../observer.ts'
import { readTraceparent } from '../../traceparent.ts'
import { errorTypeOf } from '../conventions.ts'
import { comesFromOutside, readTracestate } from '../propagation.ts'
import type { FoundTrace, RecordedTrace, TraceQuery } from '../recorded-trace.ts'
import { SpanRecord } from './span-record.ts'
import { type BufferedTrace, type TraceBuffer, traceBuffer } from './trace-buffer.ts'

export interface TraceRecorderOptions {
  /**
   * A trace is slow if its part in this process takes at least this long. Range: 1 to 86_400_000.
   * @defaultValue 500
   */
  readonly slowMs?: number
  /**
   * How many traces of each kind are kept: recent, slow, failed and running. Range: 1 to 1_000.
   * @defaultValue 100
   */
  readonly tracesMax?: number
  /**
   * The share of traces to record, chosen by trace id so that processes agree. Other traces are not kept even if they
   * fail. Range: 0 to 1.
   * @defaultValue 1
   */
  readonly sampleShare?: number
}

export interface TraceRecorder extends Pick<Observer, 'span' | 'event' | 'attach' | 'adoptsIds'> {
  /** Lists the recorded traces that match. */
  find(query?: TraceQuery): readonly FoundTrace[]
  /** @returns `undefined` if this process has nothing of it. */
  read(traceId: string): RecordedTrace | undefined
  /** The ids of the active span, for log lines: `pino({ mixin: traces.logFields })`. */
  logFields(): { trace_id?: string; span_id?: string }
}

const names = optionNames<TraceRecorderOptions>(
  { slowMs: true, tracesMax: true, sampleShare: true },
  { sampleRate: 'sampleShare' },
)

/**
 * An observer that keeps the recent, slow and failed traces of its process in memory, for the console. Each node needs
 * its own.
 */
export function traceRecorder(options: TraceRecorderOptions = {}): TraceRecorder {
  requireOptions('options of traceRecorder', options)
  const { slowMs = 500, tracesMax = 100, sampleShare = 1 } = options
  requireInteger('slowMs', slowMs, 1, 86_400_000)
  requireInteger('tracesMax', tracesMax, 1, 1_000)
  requireNumber('sampleShare', sampleShare, 0, 1)
  const buffer = traceBuffer(tracesMax, slowMs)
  const context = new AsyncLocalStorage<SpanRecord>()
  let clock: Clock | undefined
  let run = silentObserver.span

  const recorder: TraceRecorder = {
    adoptsIds: true,
    attach(node) {
      const { runtime, observer, signal } = node
      checkOptionNames(node, 'traceRecorder()', options, names)
      if (clock !== undefined) {
        throw new ConfigurationError('two nodes have one traceRecorder(); expected one for each')
      }
      clock = runtime.clock
      run = createTracer(runtime, context, buffer, sampleShare)
      registerCommands(observer, recorder)
      signal.addEventListener('abort', () => {
        run = silentObserver.span
      })
    },
    span: (name, spanOptions, work, outer) => run(name, spanOptions, work, outer),
    event(name, fields = {}) {
      const span = context.getStore()
      if (clock !== undefined && span?.isOpen) span.addEvent(clock.monotonicMs(), name, fields)
    },
    find(query = {}) {
      const parsed = parseQuery(query)
      return clock === undefined ? [] : find(buffer, clock, parsed)
    },
    read(traceId) {
      requireText('traceId', traceId, 32)
      const trace = buffer.traces.get(traceId)
      if (trace === undefined || clock === undefined) return undefined
      const nowMs = clock.monotonicMs()
      const bootMs = clock.wallMs() - nowMs
      const spans = trace.spans.map((span) => span.read(nowMs, bootMs))
      return { traceId, spans, dropped: trace.dropped }
    },
    logFields() {
      const span = context.getStore()
      return span === undefined ? {} : { trace_id: span.traceId, span_id: span.spanId }
    },
  }
  return recorder
}

function registerCommands(observer: Observer, { find, read }: TraceRecorder): void {
  observer.command('traces/find', { access: 'view' }, (query) => find(query ?? {}))
  observer.command('traces/read', { access: 'view' }, (input) => {
    const traceIds = input as readonly string[]
    requireList('trace ids', traceIds, 50)
    return traceIds.flatMap((traceId) => read(traceId) ?? [])
  })
}

function parseQuery(query: TraceQuery): Required<TraceQuery> {
  requireOptions('query', query)
  const { text = '', tookMsMin = 0, failed = false, order = 'slowest', limit = 50 } = query
  if (text !== '') requireText('text', text, 200)
  requireInteger('tookMsMin', tookMsMin, 0, 86_400_000)
  requireBoolean('failed', failed)
  requireOneOf('order', order, ['slowest', 'newest'])
  requireInteger('limit', limit, 1, 1_000)
  return { text, tookMsMin, failed, order, limit }
}

function find({ traces }: TraceBuffer, clock: Clock, query: Required<TraceQuery>): FoundTrace[] {
  const nowMs = clock.monotonicMs()
  const bootMs = clock.wallMs() - nowMs
  // The start of an id may end within a number, which must otherwise match whole.
  const words = query.text
    .match(/\S+/g)
    ?.map((word) => ({ idStart: word.length >= 8 && word.toLowerCase(), isIn: textMatcher(word) }))
  const matches: FoundTrace[] = []
  for (const { traceId, spans, startMs, endMs, open, hasFailed } of traces.values()) {
    const tookMs = (open > 0 ? nowMs : endMs) - startMs
    if (tookMs < query.tookMsMin || (query.failed && !hasFailed)) continue
    if (words !== undefined) {
      const text = [traceId, ...spans.map((span) => span.text())].join(' ')
      const hasWord = ({ idStart, isIn }: (typeof words)[number]): boolean =>
        isIn(text) || (idStart !== false && traceId.startsWith(idStart))
      if (!words.every(hasWord)) continue
    }
    matches.push({ traceId, startMs: bootMs + startMs, tookMs })
  }
  const by = query.order === 'slowest' ? 'tookMs' : 'startMs'
  return matches.sort((a, b) => b[by] - a[by]).slice(0, query.limit)
}

/**
 * The tracer of the recorder: it gives each span its ids and its parent, and times it. Inside another tracer it takes that
 * one's ids, so that the console and the user's own tools show the same trace.
 */
function createTracer(
  { clock, random }: Pick<Runtime, 'clock' | 'random'>,
  context: AsyncLocalStorage<SpanRecord>,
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
