/**
 * Recorded traces as they are read: the answers of the commands `traces/find` and `traces/read`. All of it is JSON.
 */

export type AttributeValue = string | number | boolean

export interface RecordedSpan {
  readonly id: string
  readonly parentId: string | undefined
  readonly name: string
  readonly kind: string
  /** By the wall clock of its own machine. */
  readonly startMs: number
  /** By the monotonic clock; so far, if it is open. */
  readonly tookMs: number
  readonly isOpen: boolean
  /** Why it failed. */
  readonly error: string | undefined
  readonly attributes: Readonly<Record<string, AttributeValue>>
  readonly events: readonly RecordedEvent[]
  /** For a batch, the trace ids of its messages. */
  readonly links: readonly string[]
}

export interface RecordedEvent {
  /** Since the start of its span. */
  readonly afterMs: number
  readonly level: string
  readonly text: string
}

/** The part of a trace that one process has. */
export interface RecordedTrace {
  readonly traceId: string
  /** In the order in which they began. */
  readonly spans: readonly RecordedSpan[]
  /** Spans beyond the limit. */
  readonly dropped: number
}

export interface TraceQuery {
  /** Each word must be in the trace id, or in a name, an attribute or an error of a span. At most 200 characters. */
  readonly text?: string
  readonly tookMsMin?: number
  /** Only those with a failed span. */
  readonly failed?: boolean
  /** Default `slowest`. */
  readonly order?: 'slowest' | 'newest'
  /** 1 to 1_000, default 50. */
  readonly limit?: number
}

export interface FoundTrace {
  readonly traceId: string
  readonly startMs: number
  /** From the first start to the last end in this process. */
  readonly tookMs: number
}
