/**
 * Trace assembly: puts the parts of several processes into one tree, corrects clock skew, and finds where the time went.
 */
import type {
  RecordedSpan,
  RecordedTrace,
} from '../../../../core/observability/tracing/recorded-trace.ts'

export interface TracePart extends RecordedTrace {
  readonly instance: string
}

interface LocatedSpan extends RecordedSpan {
  readonly instance: string
}

export interface SpanRow extends LocatedSpan {
  readonly depth: number
  /** Added to `startMs`, since the clock of its process contradicted its parent's. */
  readonly shiftMs: number
  /** The self time, during which no descendant ran. */
  readonly ownMs: number
  /** For a call, the process that served it. The call's self time is attributed to that process. */
  readonly callee: string | undefined
}

export interface Cost {
  /** `undefined`: no span ran, as while a message waits in its queue. */
  readonly instance: string | undefined
  readonly ms: number
  /** 0 to 1. */
  readonly share: number
}

export interface AssembledTrace {
  readonly traceId: string
  readonly name: string
  /** Parents before their children. */
  readonly rows: readonly SpanRow[]
  readonly startMs: number
  readonly tookMs: number
  /** The largest first. */
  readonly costs: readonly Cost[]
  readonly processes: number
  readonly failures: number
  readonly isOpen: boolean
  /** Spans were dropped, or lack their parent or their handler. Times and costs are then those of the rest. */
  readonly hasGaps: boolean
  /** It begins with an HTTP request whose caller has a span, which may be in a system that the console does not know. */
  readonly lacksCaller: boolean
  /** Sent messages without a consumer's span. They may still wait, or be part of a batch with a trace of its own. */
  readonly unconsumed: number
}

const byStart = (a: RecordedSpan, b: RecordedSpan): number => a.startMs - b.startMs
const endOf = ({ startMs, tookMs }: RecordedSpan): number => startMs + tookMs

export function assemble(traceId: string, parts: readonly TracePart[]): AssembledTrace | undefined {
  const traceParts = parts.filter((part) => part.traceId === traceId)
  const spans = traceParts.flatMap(({ instance, spans }) =>
    spans.map((span) => ({ ...span, instance })),
  )
  const children = new Map<string | undefined, LocatedSpan[]>(spans.map(({ id }) => [id, []]))
  const roots: LocatedSpan[] = []
  for (const span of spans.sort(byStart)) (children.get(span.parentId) ?? roots).push(span)

  function buildRows(span: LocatedSpan, depth: number, shiftMs: number): SpanRow[] {
    const placed = { ...span, startMs: span.startMs + shiftMs }
    const direct = children.get(span.id) ?? []
    const below = direct.flatMap((child) =>
      buildRows(
        child,
        depth + 1,
        child.instance === span.instance ? shiftMs : skewMs(placed, child),
      ),
    )
    const ownMs = uncoveredMs(placed.startMs, endOf(placed), below)
    const callee = direct.find(({ kind }) => kind === 'server')?.instance
    return [{ ...placed, depth, shiftMs, ownMs, callee }, ...below]
  }

  const rows = roots.flatMap((root) => buildRows(root, 0, 0))
  if (rows[0] === undefined) return undefined
  const { name, startMs } = rows[0]
  const lacksCaller = rows[0].parentId !== undefined && 'http.request.method' in rows[0].attributes
  const caller = lacksCaller ? rows[0].parentId : undefined
  const leaves = rows.filter(({ id }) => children.get(id)?.length === 0)
  const endMs = Math.max(...rows.map(endOf))
  return {
    traceId,
    name,
    rows,
    startMs,
    tookMs: endMs - startMs,
    processes: traceParts.length,
    costs: computeCosts(rows, uncoveredMs(startMs, endMs, rows)),
    failures: rows.filter(({ error }) => error !== undefined).length,
    isOpen: rows.some(({ isOpen }) => isOpen),
    hasGaps:
      traceParts.some(({ dropped }) => dropped > 0) ||
      roots.some(({ parentId }) => parentId !== caller) ||
      rows.some(lacksHandler),
    lacksCaller,
    unconsumed: leaves.filter(({ kind, error }) => kind === 'producer' && !error).length,
  }
}

/** A call that was answered had a handler. */
function lacksHandler({ kind, attributes, callee, error, isOpen }: SpanRow): boolean {
  const isRpc = kind === 'client' && attributes['rpc.system.name'] === 'holdfast'
  return isRpc && callee === undefined && error === undefined && !isOpen
}

/** Estimates clock skew from two rules: a child starts after its parent, and a successful call contains its handler. */
function skewMs(parent: RecordedSpan, child: RecordedSpan): number {
  const leadMs = parent.startMs - child.startMs
  const spareMs = parent.tookMs - child.tookMs
  const hasResponded = child.kind === 'server' && parent.error === undefined && !parent.isOpen
  if (!hasResponded || spareMs < 0) return Math.max(0, leadMs)
  // A handler that sticks out of its call is centred in it, as if the request and the response took equally long.
  return leadMs > 0 || endOf(child) > endOf(parent) ? leadMs + spareMs / 2 : 0
}

function uncoveredMs(fromMs: number, untilMs: number, spans: readonly RecordedSpan[]): number {
  let reachedMs = fromMs
  let gapsMs = 0
  for (const span of spans.toSorted(byStart)) {
    gapsMs += Math.max(0, Math.min(untilMs, span.startMs) - reachedMs)
    reachedMs = Math.max(reachedMs, endOf(span))
  }
  return gapsMs + Math.max(0, untilMs - reachedMs)
}

function computeCosts(rows: readonly SpanRow[], idleMs: number): Cost[] {
  const sums = new Map<string | undefined, number>([[undefined, idleMs]])
  for (const { instance, callee = instance, ownMs } of rows) {
    sums.set(callee, (sums.get(callee) ?? 0) + ownMs)
  }
  const totalMs = [...sums.values()].reduce((sum, ms) => sum + ms)
  return [...sums]
    .filter(([, ms]) => ms > 0)
    .map(([instance, ms]) => ({ instance, ms, share: ms / totalMs }))
    .sort((a, b) => b.ms - a.ms)
}
