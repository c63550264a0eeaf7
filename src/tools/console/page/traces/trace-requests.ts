/**
 * Each process has only its part of a trace, so all are queried. Unresponsive ones are reported, and the other parts are
 * shown.
 */
import { useEffect, useState } from 'preact/hooks'
import type {
  FoundTrace,
  RecordedTrace,
  TraceQuery,
} from '../../../../core/observability/tracing/recorded-trace.ts'
import { findOffers, sendCommand } from '../data/commands.ts'
import type { ConsoleView } from '../data/view.ts'
import { type AssembledTrace, assemble } from './assembled-trace.ts'

export const tracesShown = 25

export interface Gathered<Item> {
  readonly items: readonly Item[]
  readonly silent: readonly string[]
}

export const listRecorders = (view: ConsoleView): string[] =>
  findOffers(view, 'traces/find').map(({ instance }) => instance)

/** Recorders that still run and do not answer, such as a paused process. */
export function listSilentRecorders({ processes, silentSnapshots }: ConsoleView): string[] {
  return processes
    .filter(({ pid }) => pid !== null)
    .map(({ instance }) => instance)
    .filter((instance) => 'traces/find' in Object(silentSnapshots[instance]?.commands))
}

async function queryAll<Item>(
  instances: readonly string[],
  command: string,
  input: unknown,
): Promise<Gathered<Item & { readonly instance: string }>> {
  const silent: string[] = []
  const requests = instances.map((instance) =>
    sendCommand<readonly Item[]>(instance, command, input).then(
      (items) => items.map((item) => ({ ...item, instance })),
      () => void silent.push(instance),
    ),
  )
  return { items: (await Promise.all(requests)).flatMap((items) => items ?? []), silent }
}

export async function readTraces(
  instances: readonly string[],
  traceIds: readonly string[],
): Promise<Gathered<AssembledTrace>> {
  const { items, silent } = await queryAll<RecordedTrace>(instances, 'traces/read', traceIds)
  return { items: traceIds.flatMap((traceId) => assemble(traceId, items) ?? []), silent }
}

/** @param searched those of `instances` in which a trace must match. */
export async function findTraces(
  instances: readonly string[],
  searched: readonly string[],
  query: TraceQuery,
): Promise<Gathered<AssembledTrace>> {
  const by = query.order === 'newest' ? 'startMs' : 'tookMs'
  const compare = (a: FoundTrace, b: FoundTrace): number => b[by] - a[by]
  const matches = await queryAll<FoundTrace>(searched, 'traces/find', {
    ...query,
    limit: tracesShown,
  })
  const traceIds = new Set(matches.items.toSorted(compare).map(({ traceId }) => traceId))
  const responsive = instances.filter((instance) => !matches.silent.includes(instance))
  const read = await readTraces(responsive, [...traceIds].slice(0, tracesShown))
  return { items: read.items.toSorted(compare), silent: [...matches.silent, ...read.silent] }
}

/** The ids that begin with these digits. The console shows the first 8 of an id. */
export async function findTraceIds(view: ConsoleView, digits: string): Promise<Gathered<string>> {
  if (!/^[\da-f]{8,32}$/i.test(digits)) return { items: [], silent: [] }
  const text = digits.toLowerCase()
  const { items, silent } = await queryAll<FoundTrace>(listRecorders(view), 'traces/find', { text })
  const ids = items.map(({ traceId }) => traceId).filter((traceId) => traceId.startsWith(text))
  return { items: [...new Set(ids)], silent }
}

const pollEveryMs = 2_000

/** Asks when `key` changes, and again for as long as a process is silent or `isChanging` holds. */
export function useGathered<Item>(
  key: unknown,
  gather: () => Promise<Gathered<Item>>,
  isChanging: (item: Item) => boolean = () => false,
): Gathered<Item> | undefined {
  const [gathered, setGathered] = useState<Gathered<Item>>()
  useEffect(() => {
    let isCurrent = true
    async function poll(): Promise<void> {
      const result = await gather()
      if (!isCurrent) return
      setGathered(result)
      if (result.silent.length === 0 && !result.items.some(isChanging)) return
      setTimeout(() => isCurrent && poll(), pollEveryMs)
    }
    void poll()
    return () => {
      isCurrent = false
    }
  }, [JSON.stringify(key)])
  return gathered
}

export interface TraceLine {
  readonly id: string
  readonly atMs: number
  readonly level: string
  readonly text: string
  readonly process: string
}

export async function fetchLogLines(
  view: ConsoleView,
  traceId: string,
): Promise<Gathered<TraceLine>> {
  // Collections of one name may share a store or not, so all are asked and each line is kept once.
  const searches = findOffers(view, 'logs/').filter(({ name }) => name.endsWith('/find'))
  const silent: string[] = []
  const requests = searches.map(({ name, instance }) =>
    sendCommand<{ readonly lines: readonly TraceLine[] }>(
      instance,
      name,
      { trace: traceId },
      { timeoutMs: 30_000 },
    ).catch(({ code }) => {
      // Log lines are for those who may act; the others see the spans alone.
      if (code !== 'forbidden') silent.push(`the logs of ${instance}`)
      return { lines: [] }
    }),
  )
  const all = (await Promise.all(requests)).flatMap(({ lines }) => lines)
  return { items: [...new Map(all.map((line) => [line.id, line])).values()], silent }
}
