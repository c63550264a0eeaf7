/**
 * Adds the statuses `abandoned`, `failing` and `old` to a source of decisions. They are not stored, so their counts and lists
 * come from a reading of all unfinished decisions. A decision has one status, in every list, search and page.
 *
 * A decision with an added status is "flagged". The source knows it by its busy status, such as `running`, so each method
 * removes it from that status and shows it under the added one. Half messages have no busy status: their source knows only
 * parked ones, and the flagged ones come from the reading alone.
 */

import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import type { WatchedFamily } from '../../../../core/primitives/decision/attention/attention.ts'
import {
  type OpenDecision,
  type OpenDecisions,
  readOpenDecisions,
} from '../../../../core/primitives/decision/attention/open-decisions.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import { applyEach, applyInBatches } from '../batches.ts'
import { changed, gone, type Verdict } from '../results.ts'
import type {
  Selected,
  WorkAction,
  WorkDetail,
  WorkEntry,
  WorkName,
  WorkPage,
  WorkQuery,
  WorkSource,
  WorkStatus,
  WorkTarget,
} from '../types.ts'
import { comparePointers, type Pointer, parseCursor } from './entries.ts'

const abandonedStatus: WorkStatus = { status: 'abandoned', tone: 'bad', actions: [] }
const attentionStatuses: readonly WorkStatus[] = [
  abandonedStatus,
  { status: 'failing', tone: 'bad', actions: [] },
  { status: 'old', tone: 'warn', actions: [] },
]

export interface DecisionSource extends Omit<WorkSource, 'act'> {
  /** For messages, such as "a webhook". */
  readonly subject: string
  readonly actions: readonly WorkAction[]
  apply(name: string, selected: Selected, action: WorkAction, target: WorkTarget): Promise<Verdict>
}

export interface AttentionOptions {
  readonly node: HoldfastNode
  readonly records: RecordStore
  readonly families: readonly WatchedFamily[]
  toEntry(stored: Decision<never, never>): WorkEntry
}

type Flagged = Pointer & { readonly entry: WorkEntry }

/** The requests of one page view share a reading. */
const freshMs = 1_000

export function withAttention(source: DecisionSource, options: AttentionOptions): WorkSource {
  const { node, records, families, toEntry } = options
  const { clock } = node.runtime
  const added = families.every(({ isPatient }) => isPatient) ? [abandonedStatus] : attentionStatuses
  const isAdded = (status: string | undefined) => added.some((item) => item.status === status)
  /** The stored status of the decisions that can need attention. */
  const busy = source.statuses.find(({ tone }) => tone === 'busy')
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

  /** The flagged decisions of a name, newest first: those of one added status, or of all. */
  const select = ({ open }: OpenDecisions, name: string, status?: string): Flagged[] =>
    open
      .filter((item) => item.name === name && isAdded(item.attention))
      .filter(({ attention }) => status === undefined || attention === status)
      .map(toFlagged)
      .sort(comparePointers)

  function describe(named: WorkName, reading: OpenDecisions): WorkName {
    const counts = { ...named.counts }
    const examples: WorkEntry[] = []
    for (const { status } of added) {
      const flagged = select(reading, named.name, status)
      counts[status] = flagged.length
      const total = busy && counts[busy.status]
      if (busy && total) counts[busy.status] = Math.max(0, total - flagged.length)
      examples.push(...flagged.slice(-1).map(({ entry }) => entry))
    }
    // The status index lacks what was parked just before a crash.
    const parked = reading.open.filter((item) => item.name === named.name && item.progress.isParked)
    if (counts.parked !== undefined) counts.parked = Math.max(counts.parked, parked.length)
    const [oldest] = parked
      .map(({ stored }) => toEntry(stored))
      .sort((a, b) => Number(a.atMs) - Number(b.atMs))
    if (oldest?.status === 'parked') examples.unshift(oldest)
    return { ...named, counts, examples, isPartial: named.isPartial || reading.isPartial }
  }

  async function list(name: string, query: WorkQuery): Promise<WorkPage> {
    const { status, limit, fromMs = 0 } = query
    if (status === busy?.status) {
      const [page, reading] = await Promise.all([source.list(name, query), read()])
      const flagged = new Set(select(reading, name).map(({ entry }) => entry.id))
      return { ...page, entries: page.entries.filter(({ id }) => !flagged.has(id)) }
    }
    if (!isAdded(status)) return source.list(name, query)
    const cursor = parseCursor(query)
    const reading = await read()
    const rest = select(reading, name, status).filter(
      (item) => item.atMs >= fromMs && comparePointers(cursor, item) < 0,
    )
    const end = rest.length > limit ? rest[limit - 1] : undefined
    const entries = rest.slice(0, limit).map(({ entry }) => entry)
    return {
      entries,
      next: end && `${end.atMs}:${end.key}`,
      ...(reading.isPartial && { isPartial: true }),
    }
  }

  function flaggedEntry({ open }: OpenDecisions, name: string, id: string): WorkEntry | undefined {
    // The key of a half message continues after its id.
    const candidates = open.filter(({ stored }) => stored.key.includes(`/${name}/${id}`))
    return select({ open: candidates, isPartial: false }, name).find(({ entry }) => entry.id === id)
      ?.entry
  }

  /** The source does not list a half message that is not parked. */
  async function find(id: string): Promise<readonly WorkEntry[]> {
    const entries = await source.find(id)
    if (busy === undefined) {
      const flagged = (await read()).open
        .filter(({ attention }) => isAdded(attention))
        .map(toFlagged)
      return [...entries, ...flagged.map(({ entry }) => entry).filter((entry) => entry.id === id)]
    }
    if (!entries.some(({ status }) => status === busy.status)) return entries
    const reading = await read()
    return entries.map(
      (entry) =>
        (entry.status === busy.status && flaggedEntry(reading, entry.name, entry.id)) || entry,
    )
  }

  async function show(
    name: string,
    id: string,
    revision?: string,
  ): Promise<WorkDetail | undefined> {
    const detail = await source.show(name, id, revision)
    if (detail?.status !== busy?.status) return detail
    const entry = flaggedEntry(await read(), name, id)
    if (entry === undefined) return detail
    const notes = [
      ...(entry.status === 'abandoned' ? [abandonedNote] : []),
      ...(detail?.notes ?? []),
    ]
    if (detail === undefined && entry.error) notes.push(`Last error: ${entry.error}`)
    return { actions: [], facts: [], values: [], ...detail, ...entry, flags: detail?.flags, notes }
  }

  /** The source does not know the added statuses, so a status that was shown is replaced with the revision that has it. */
  async function apply(name: string, selected: Selected, action: WorkAction, target: WorkTarget) {
    const { id, revision } = selected
    const wasShownBusy = busy !== undefined && revision === busy.status
    if (!isAdded(revision) && !wasShownBusy) return source.apply(name, selected, action, target)
    const detail = await show(name, id)
    if (detail === undefined) return gone
    if (detail.status !== revision) return changed(detail.status)
    return source.apply(name, detail, action, target)
  }

  return {
    ...source,
    statuses: [
      ...source.statuses.filter(({ tone }) => tone === 'bad'),
      ...added.map((item) => ({ ...item, actions: busy?.actions ?? [] })),
      ...source.statuses.filter(({ tone }) => tone !== 'bad'),
    ],
    list,
    async names() {
      const [names, reading] = await Promise.all([source.names(), read()])
      return names.map((named) => describe(named, reading))
    },
    find,
    show,
    async act(name, action, target) {
      requireOneOf(`action on ${source.subject}`, action, source.actions)
      // The action must not choose by an old reading, and the next page must show its effect.
      last = undefined
      return applyInBatches(target, {
        list: (query) => list(name, query),
        apply: (batch) => applyEach(batch, (selected) => apply(name, selected, action, target)),
      }).finally(() => {
        last = undefined
      })
    },
  }
}

const abandonedNote =
  'It is due, and no process has worked on it for over a minute. Start a process that defines it in this version.'
