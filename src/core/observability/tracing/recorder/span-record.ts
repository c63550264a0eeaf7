/**
 * The record of one span while it runs and afterwards. Writing is on the path of every call, so it only keeps what it is
 * given, within limits. Sentences and redaction wait until somebody reads.
 */
import { redact } from '../../../errors/redact.ts'
import { levelOf } from '../../event-catalogue.ts'
import { eventSentence } from '../../event-sentence.ts'
import type { Fields, Span, SpanOptions } from '../../observer.ts'
import { readTraceparent, type TraceContext, writeTraceparent } from '../../traceparent.ts'
import type { AttributeValue, RecordedSpan } from '../recorded-trace.ts'

/** Further ones are dropped, and longer texts are cut. */
const limits = { attributes: 32, events: 8, links: 16, textLength: 256 } as const
/** Not a bare `token`, which is the number that a fence compares. */
const secretName = /passw|secret|authorization|cookie|(?:api|private).?key|.token$/i

/** A slice alone would keep the whole text in memory. */
function truncate(text: string): string {
  if (text.length <= limits.textLength) return text
  return [...text.slice(0, limits.textLength - 1), '…'].join('')
}

export class SpanRecord implements Span, TraceContext {
  readonly traceId: string
  readonly spanId: string
  readonly traceFlags: number
  readonly #kind: SpanOptions['kind']
  readonly #initial: Fields | undefined
  readonly #links: readonly string[] | undefined
  #name: string
  #added: Map<string, AttributeValue> | undefined
  #report: string | undefined
  #events: { readonly atMs: number; readonly name: string; readonly fields: Fields }[] | undefined
  parentId: string | undefined
  tracestate: string | undefined
  error: string | undefined
  /** Both are monotonic. The end is infinite while it runs. */
  readonly startMs: number
  endMs: number = Number.POSITIVE_INFINITY

  constructor(name: string, options: SpanOptions, ids: TraceContext, startMs: number) {
    this.traceId = ids.traceId
    this.spanId = ids.spanId
    this.traceFlags = ids.traceFlags
    this.startMs = startMs
    this.#name = name
    this.#kind = options.kind
    this.#initial = options.attributes
    this.#links = options.links?.slice(0, limits.links)
  }

  get traceparent(): string {
    return writeTraceparent(this)
  }

  get isOpen(): boolean {
    return this.endMs === Number.POSITIVE_INFINITY
  }

  /** Bound, since users write `({ set }) => …`, and made on demand, since most spans set nothing. */
  get set(): Span['set'] {
    return (name, value) => {
      if (name === 'error.type') this.error ??= truncate(String(value))
      this.#added ??= new Map()
      if (this.#added.size >= limits.attributes && !this.#added.has(name)) return
      this.#added.set(truncate(String(name)), typeof value === 'string' ? truncate(value) : value)
    }
  }

  get rename(): (name: string) => void {
    return (name) => {
      this.#name = name
    }
  }

  /** @param report stack traces and causes, which are longer than any other attribute. */
  fail(type: string, message: string, report: string): void {
    this.error = truncate(message || type)
    this.#report = report
    this.set('error.type', type)
  }

  addEvent(atMs: number, name: string, fields: Fields): void {
    this.#events ??= []
    if (this.#events.length < limits.events) this.#events.push({ atMs, name, fields })
  }

  /** What a search looks at. */
  text(): string {
    return [this.#name, this.error, ...Object.values(this.#attributes())].join(' ')
  }

  /** @param bootMs the wall time at which the monotonic clock showed 0. */
  read(nowMs: number, bootMs: number): RecordedSpan {
    return {
      id: this.spanId,
      parentId: this.parentId,
      name: truncate(this.#name),
      kind: this.#kind ?? 'internal',
      startMs: bootMs + this.startMs,
      tookMs: Math.min(nowMs, this.endMs) - this.startMs,
      isOpen: this.isOpen,
      error: this.error,
      attributes: {
        ...this.#attributes(),
        ...(this.#report && { 'exception.stacktrace': this.#report }),
      },
      events: (this.#events ?? []).map(({ atMs, name, fields }) => ({
        afterMs: atMs - this.startMs,
        level: levelOf(name, fields),
        text: truncate(eventSentence(name, fields)),
      })),
      links: (this.#links ?? []).flatMap((link) => readTraceparent(link)?.traceId ?? []),
    }
  }

  #attributes(): RecordedSpan['attributes'] {
    const initial = Object.entries(this.#initial ?? {}).slice(0, limits.attributes)
    const shown: Record<string, AttributeValue> = {}
    for (const [name, value] of [...initial, ...(this.#added ?? [])]) {
      if (value === undefined) continue
      const isFlat = typeof value === 'number' || typeof value === 'boolean'
      if (secretName.test(name)) shown[name] = '[redacted]'
      else shown[name] = isFlat ? value : truncate(redact(String(value).slice(0, 2_000)))
    }
    return shown
  }
}
