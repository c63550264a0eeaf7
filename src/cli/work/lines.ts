/**
 * Stored work as text for a terminal.
 */
import type {
  WorkAttempt,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkRef,
  WorkValue,
} from '../../console/work/contract.ts'
import type { LiveWorker } from '../../jobs/core/types.ts'

const time = (atMs: number | undefined): string =>
  atMs === undefined ? '' : (new Date(atMs).toJSON() ?? 'never')
const joined = (...words: readonly (string | undefined)[]): string =>
  words.filter((word) => word).join('  ')
const indented = (text: string): string => text.replace(/^/gm, '  ')

/** Ids and errors are untrusted, so they must not inject terminal escapes. */
export const harmless = (text: string): string => text.replace(/[^\P{Cc}\n\t]/gu, '\ufffd')

export function entryLine(entry: WorkEntry): string {
  const { kind, name, id, status, atMs, tags = {}, summary, error } = entry
  const pairs = Object.entries(tags).map((pair) => pair.join('='))
  const line = joined(kind, name, id, status, time(atMs), pairs.join(), error ?? summary)
  return line.replaceAll('\n', ' ')
}

export function workerLine(worker: LiveWorker): string {
  const { process, machine, release, inFlight, concurrency, startedAtMs, jobIds } = worker
  const load = `${inFlight} of ${concurrency}`
  const line = joined(process, machine, release, `since ${time(startedAtMs)}`, load, ...jobIds)
  return line.replaceAll('\n', ' ')
}

const valueText = (value: WorkValue): string =>
  'json' in value ? JSON.stringify(value.json) : `(${value.hidden})`

const linkText = (link: WorkRef | undefined): string | undefined =>
  link?.id && `(${link.kind} ${link.name} ${link.id})`

function factLine({ label, text, atMs, durationMs }: WorkFact): string {
  return `${label}: ${joined(text, time(atMs), durationMs === undefined ? '' : `${durationMs} ms`)}`
}

function attemptLines(attempts: readonly WorkAttempt[] = []): string[] {
  return attempts.flatMap(({ attempt, status, startedAtMs, error, stack = error }) => [
    joined(`attempt ${attempt ?? ''}`.trimEnd(), status, time(startedAtMs)),
    ...(stack === undefined ? [] : [indented(stack)]),
  ])
}

export function detailText(detail: WorkDetail): string {
  const { notes = [], facts, values, attemptList, timeline = [], logs = [] } = detail
  const lines = [
    ...notes,
    ...facts.map(factLine),
    ...values.map(({ label, value }) => `${label}: ${valueText(value)}`),
    ...attemptLines(attemptList),
    ...timeline.flatMap(({ type, label, status, startedAtMs, value, attemptList, link }) => [
      joined(type, label, status, time(startedAtMs), linkText(link), value && valueText(value)),
      ...attemptLines(attemptList).map(indented),
    ]),
    ...logs.map(({ atMs, text }) => joined('log', time(atMs), text)),
  ]
  return [entryLine({ ...detail, tags: undefined }), ...lines.map(indented)].join('\n')
}
