/**
 * Stored work as text for a terminal.
 */

import type { LiveWorker } from '../../../features/jobs/core/types.ts'
import { sharesIds } from '../../console/work/results.ts'
import type {
  WorkActResult,
  WorkAttempt,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkKind,
  WorkName,
  WorkRef,
  WorkValue,
} from '../../console/work/types.ts'

const framePattern = /\n\s+at .*/g

const formatTime = (atMs: number | undefined): string =>
  atMs === undefined ? '' : (new Date(atMs).toJSON() ?? 'never')
export const joinFields = (...fields: readonly (string | undefined)[]): string =>
  fields.filter((field) => field).join('  ')
const indent = (text: string): string => text.replace(/^/gm, '  ')

export function formatEntry(entry: WorkEntry): string {
  const { kind, name, id, status, revision, atMs, tags = {}, summary, error } = entry
  const flags = [...(entry.flags ?? []), ...(entry.leaseExpiredAtMs ? ['lease-expired'] : [])]
  const pairs = Object.entries(tags).map((pair) => pair.join('='))
  const line = joinFields(
    kind,
    name,
    id,
    flags.length === 0 ? status : `${status} (${flags.join(', ')})`,
    formatTime(atMs),
    sharesIds(kind) ? `revision ${revision}` : '',
    pairs.join(),
    // The summary of a transaction has its decision.
    kind === 'saga' ? joinFields(summary, error) : (error ?? summary),
  )
  return line.replaceAll('\n', ' ')
}

export function formatName(kind: WorkKind, named: WorkName): string {
  const { name, overdue = 0, isPartial, isPaused, health } = named
  const counts: Record<string, number> = { ...named.counts, overdue }
  // An overdue run may have any unfinished status.
  if (kind === 'job') counts.delayed = Math.max(0, (counts.delayed ?? 0) - overdue)
  const words = Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([status, count]) => `${count}${isPartial ? '+' : ''} ${status}`)
  if (health?.expired) words.push(`${health.expired} with an expired lease`)
  if (health?.ready && health.workers?.count === 0) words.push('no worker')
  if (isPaused) words.push('paused')
  if (isPartial) words.push('not all counted')
  return joinFields(kind, name, words.join(', '))
}

export function formatCounts({
  applied,
  requested = 0,
  skipped,
  followers,
}: WorkActResult): string {
  const isAllRequested = requested > 0 && requested === applied
  const counts = [
    !isAllRequested && `${applied - requested} applied`,
    requested > 0 && `${requested} requested`,
    `${skipped} skipped`,
    followers && `${followers} more of the same keys`,
  ]
  return counts.filter(Boolean).join(', ')
}

export function formatWorker(worker: LiveWorker): string {
  const { process, machine, release, inFlight, concurrency, startedAtMs, jobIds } = worker
  const load = `${inFlight} of ${concurrency}`
  const line = joinFields(
    process,
    machine,
    release,
    `since ${formatTime(startedAtMs)}`,
    load,
    ...jobIds,
  )
  return line.replaceAll('\n', ' ')
}

const formatValue = (value: WorkValue): string =>
  'json' in value ? JSON.stringify(value.json) : `(${value.hidden})`

const formatLink = (link: WorkRef | undefined): string | undefined =>
  link?.id && `(${link.kind} ${link.name} ${link.id})`

function formatFact({ label, text, atMs, durationMs, traceId, link }: WorkFact): string {
  const duration = durationMs === undefined ? '' : `${durationMs} ms`
  return `${label}: ${joinFields(text ?? formatLink(link), formatTime(atMs), duration, traceId)}`
}

/** Frames that repeat those of the previous failure are left out. */
function formatAttempts(attempts: readonly WorkAttempt[] = []): string[] {
  const lines: string[] = []
  let lastFrames = ''
  for (const { attempt, status, startedAtMs, endedAtMs, error, stack = error } of attempts) {
    const heading = attempt === undefined ? '' : `attempt ${attempt}`
    lines.push(joinFields(heading, status, formatTime(startedAtMs ?? endedAtMs)))
    if (stack === undefined) continue
    const frames = stack.match(framePattern)?.join('') ?? ''
    lines.push(indent(frames === lastFrames ? stack.replace(framePattern, '') : stack))
    lastFrames = frames
  }
  return lines
}

export function formatDetail(detail: WorkDetail): string {
  const { notes = [], facts, values, attemptList, timeline = [], logs = [] } = detail
  const lines = [
    ...notes,
    ...facts.map(formatFact),
    ...values.map(({ label, value }) => `${label}: ${formatValue(value)}`),
    ...formatAttempts(attemptList),
    ...timeline.flatMap(({ type, label, status, startedAtMs, value, attemptList, link }) => [
      joinFields(
        type,
        label,
        status,
        formatTime(startedAtMs),
        formatLink(link),
        value && formatValue(value),
      ),
      ...formatAttempts(attemptList).map(indent),
    ]),
    ...logs.map(({ atMs, text }) => joinFields('log', formatTime(atMs), text)),
  ]
  return [formatEntry({ ...detail, tags: undefined }), ...lines.map(indent)].join('\n')
}
