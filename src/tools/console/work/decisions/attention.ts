/**
 * Adds the statuses `abandoned`, `failing` and `old` to a source of decisions. They are not stored, so their counts and lists
 * come from a reading of all unfinished decisions.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import type { WatchedFamily } from '../../../../core/primitives/decision/attention/attention.ts'
import {
  type OpenDecision,
  type OpenDecisions,
  readOpenDecisions,
} from '../../../../core/primitives/decision/attention/open-decisions.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import type { WorkEntry, WorkName, WorkPage, WorkQuery, WorkSource, WorkStatus } from '../types.ts'
import { comparePointers, type Pointer, parseCursor } from './entries.ts'

export const abandonedStatus: WorkStatus = { status: 'abandoned', tone: 'bad', actions: [] }
export const attentionStatuses: readonly WorkStatus[] = [
  abandonedStatus,
  { status: 'failing', tone: 'bad', actions: [] },
  { status: 'old', tone: 'warn', actions: [] },
]

export interface AttentionOptions {
  readonly node: HoldfastNode
  readonly records: RecordStore
  readonly families: readonly WatchedFamily[]
  toEntry(stored: Decision<never, never>): WorkEntry
}

type Flagged = Pointer & { readonly entry: WorkEntry }

/** The requests of one page view share a reading. */
const freshMs = 1_000

export function withAttention(source: WorkSource, options: AttentionOptions): WorkSource {
  const { node, records, families, toEntry } = options
  const { clock } = node.runtime
  const added = families.every(({ isPatient }) => isPatient) ? [abandonedStatus] : attentionStatuses
  const isAdded = (status: string | undefined) => added.some((item) => item.status === status)
  let last: { readonly atMs: number; readonly reading: Promise<OpenDecisions> } | undefined

  function read(): Promise<OpenDecisions> {
    const atMs = clock.monotonicMs()
    if (last === undefined || atMs - last.atMs >= freshMs)
      last = { atMs, reading: readOpenDecisions(records, families, clock.wallMs()) }
    return last.reading
  }

  function toFlagged({ stored, attention, progress }: OpenDecision): Flagged {
    const { decision, failure, sinceMs, activeAtMs } = progress
    const base = toEntry(stored)
    const atMs = Math.floor(sinceMs ?? activeAtMs)
    const summary = [decision && `decision: ${decision}`, failure && `at ${failure.step}`]
    const entry: WorkEntry = {
      ...base,
      atMs,
      status: attention as string,
      attempts: failure?.attempts ?? base.attempts,
      error: failure?.error.split('\n')[0] ?? base.error,
      summary: summary.filter(Boolean).join(', ') || base.summary,
    }
    return { key: stored.key, atMs, entry }
  }

  /** Newest first. */
  const select = ({ open }: OpenDecisions, name: string, status?: string): Flagged[] =>
    open
      .filter((item) => item.name === name && isAdded(item.attention))
      .filter(({ attention }) => attention === (status ?? attention))
      .map(toFlagged)
      .sort(comparePointers)

  function describe(named: WorkName, reading: OpenDecisions): WorkName {
    const counts = { ...named.counts }
    const examples: WorkEntry[] = []
    for (const { status } of added) {
      const flagged = select(reading, named.name, status)
      counts[status] = flagged.length
      examples.push(...flagged.slice(-1).map(({ entry }) => entry))
    }
    // The status index lacks what was parked just before a crash.
    const parked = reading.open.filter((item) => item.name === named.name && item.progress.isParked)
    if (counts.parked !== undefined) counts.parked = Math.max(counts.parked, parked.length)
    return { ...named, counts, examples, isPartial: named.isPartial || reading.isPartial }
  }

  async function list(name: string, query: WorkQuery): Promise<WorkPage> {
    const { status, limit, fromMs = 0 } = query
    if (!isAdded(status)) return source.list(name, query)
    const cursor = parseCursor(query)
    const rest = select(await read(), name, status).filter(
      (item) => item.atMs >= fromMs && comparePointers(cursor, item) < 0,
    )
    const end = rest.length > limit ? rest[limit - 1] : undefined
    const entries = rest.slice(0, limit).map(({ entry }) => entry)
    return { entries, next: end && `${end.atMs}:${end.key}` }
  }

  return {
    ...source,
    statuses: [
      ...source.statuses.filter(({ tone }) => tone === 'bad'),
      ...added,
      ...source.statuses.filter(({ tone }) => tone !== 'bad'),
    ],
    list,
    async names() {
      const [names, reading] = await Promise.all([source.names(), read()])
      return names.map((named) => describe(named, reading))
    },
    async show(name, id) {
      const detail = await source.show(name, id)
      const tone = source.statuses.find(({ status }) => status === detail?.status)?.tone
      if (detail !== undefined && tone !== 'busy') return detail
      const entry = select(await read(), name).find((item) => item.entry.id === id)?.entry
      if (entry === undefined) return detail
      const notes = [
        ...(entry.status === 'abandoned' ? [abandonedNote] : []),
        ...(detail?.notes ?? []),
      ]
      if (detail === undefined && entry.error) notes.push(`Last error: ${entry.error}`)
      return {
        actions: [],
        facts: [],
        values: [],
        ...(detail ?? entry),
        status: entry.status,
        notes,
      }
    },
    act(name, action, target) {
      last = undefined
      return source.act(name, action, target)
    },
  }
}

const abandonedNote =
  'It is due, and no process has worked on it for over a minute. Start a process that defines it in this version.'
