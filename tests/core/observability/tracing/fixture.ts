/** A fixture: the trace context of a browser, and a trace as text. */

import type { TraceRecorder } from '../../../../src/api/observability.ts'
import { assemble } from '../../../../src/tools/console/page/traces/assembled-trace.ts'

export const traceId = '0af7651916cd43dd8448eb211c80319c'
export const browserSpan = 'b7ad6b7169203331'
export const traceparent: string = `00-${traceId}-${browserSpan}-01`
export const tracestate = 'rojo=00f067aa0ba902b7,congo=t61rcWkgMzE'

/** Each span after as many dots as it has ancestors, and with `!` if it failed. */
export function outline(...recorders: readonly TraceRecorder[]): string[] {
  const parts = recorders.flatMap((recorder) => recorder.read(traceId) ?? [])
  const trace = assemble(
    traceId,
    parts.map((part) => ({ ...part, instance: 'one' })),
  )
  return (trace?.rows ?? []).map(
    ({ depth, name, error }) => `${'.'.repeat(depth)}${name}${error ? '!' : ''}`,
  )
}
