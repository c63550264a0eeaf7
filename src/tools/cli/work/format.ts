/**
 * Stored work as text for a terminal.
 */

import type { LiveWorker } from '../../../features/jobs/core/types.ts'
import type {
  WorkAttempt,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkRef,
  WorkValue,
} from '../../console/work/types.ts'

const formatTime = (atMs: number | undefined): string =>
  atMs === undefined ? '' : (new Date(atMs).toJSON() ?? 'never')
export const joinFields = (...fields: readonly (string | undefined)[]): string =>
  fields.filter((field) => field).join('  ')
const indent = (text: string): string => text.replace(/^/gm, '  ')

export function formatEntry(entry: WorkEntry): string {
  const { kind, name, id, status, atMs, tags = {}, summary, error } = entry
  const pairs = Object.entries(tags).map((pair) => pair.join('='))
  const line = joinFields(kind, name, id, status, formatTime(atMs), pairs.join(), error ?? summary)
  return line.replaceAll('\n', ' ')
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

function formatFact({ label, text, atMs, durationMs }: WorkFact): string {
  return `${label}: ${joinFields(text, formatTime(atMs), durationMs === undefined ? '' : `${durationMs} ms`)}`
}

function formatAttempts(attempts: readonly WorkAttempt[] = []): string[] {
  return attempts.flatMap(({ attempt, status, startedAtMs, error, stack = error }) => [
    joinFields(`attempt ${attempt ?? ''}`.trimEnd(), status, formatTime(startedAtMs)),
    ...(stack === undefined ? [] : [indent(stack)]),
  ])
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
