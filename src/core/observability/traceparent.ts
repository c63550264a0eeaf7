/**
 * W3C Trace Context: reads and writes the `traceparent` header, which joins the spans of several processes.
 * https://www.w3.org/TR/trace-context/#traceparent-header
 */

export interface TraceContext {
  /** 32 hexadecimal digits. */
  readonly traceId: string
  /** 16 hexadecimal digits: the span that caused what comes next. */
  readonly spanId: string
  /** Bit 0: the caller records this trace. */
  readonly traceFlags: number
}

/** Later versions may add parts at the end; version 00 has none, and ff is forbidden. */
const headerPattern = /^(?!ff|00.{54})[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}(?:-.*)?$/
const noTrace = '0'.repeat(32)
const noSpan = '0'.repeat(16)

/** @returns `undefined` for what the standard says to ignore: the work then begins a trace of its own. */
export function readTraceparent(header: string | undefined): TraceContext | undefined {
  if (typeof header !== 'string' || header.length > 512 || !headerPattern.test(header))
    return undefined
  const traceId = header.slice(3, 35)
  const spanId = header.slice(36, 52)
  if (traceId === noTrace || spanId === noSpan) return undefined
  // Only the first bit is defined; others are not to be passed on.
  return { traceId, spanId, traceFlags: Number('13579bdf'.includes(header.charAt(54))) }
}

export function writeTraceparent({ traceId, spanId, traceFlags }: TraceContext): string {
  return `00-${traceId}-${spanId}-0${traceFlags & 1}`
}
