/**
 * The arguments and answers of the functions for jobs, which travel as JSON.
 */
import type {
  Exchange,
  ExchangeResult,
  JobWrite,
  SurveyResult,
  WriteResult,
} from '../../../ports/jobs/job-exchange.ts'
import type { AddResult, NewJob } from '../../../ports/jobs/job-store.ts'
import { neverMs } from '../../../ports/jobs/stored-job.ts'
import { storedJobOf } from '../../shared/jobs/job-rows.ts'
import { repeatKeyOf, stateListFor } from '../../shared/jobs/write-rules.ts'

export function jobsArgument(jobs: readonly NewJob[]): string {
  return JSON.stringify(
    jobs.map(({ id, input, meta, group, priority, delayMs, hasParent, debounce, entry }) => ({
      id,
      input,
      meta,
      grp: group,
      priority,
      delay: delayMs,
      child: hasParent,

      debounce: debounce?.key,
      latest: debounce?.delayMaxMs,
      value: entry?.value,
      name: entry?.key,
    })),
  )
}

export function addedOf(count: number, answer: unknown): AddResult[] {
  const added: AddResult[] = Array(count).fill({ outcome: 'added' })
  const others: [place: number, id: string | null, input: string, meta: string][] = JSON.parse(
    String(answer),
  )
  for (const [place, id, input, meta] of others) {
    added[place - 1] =
      id === null ? { outcome: 'exists', input, meta } : { outcome: 'debounced', id }
  }
  return added
}

function rowOf(write: JobWrite): object {
  const { id, lease, receipt, seen, clears, entries, progress, attempt, move } = write
  const end = move?.to === 'end' ? move : undefined
  return {
    id,
    lease,
    receipt,
    seen,
    clears,
    progress,
    attempt,
    pin: write.status,
    statuses: write.from?.join(),
    states: stateListFor(write),
    key: repeatKeyOf(write),
    entries: entries?.length ? entries.map(({ value, key }) => [value, key]) : undefined,

    move: move?.to,
    ms: move && 'inMs' in move ? move.inMs : undefined,
    ending: end?.status,
    result: end?.result,
  }
}

/** What `holdfast_job_advance` can do. */
function isOrdinary(write: JobWrite): boolean {
  const { lease, from, clears, status, move } = write
  const isPlainMove = move === undefined || move.to === 'renew' || move.to === 'end'
  return (
    lease !== undefined &&
    isPlainMove &&
    !from &&
    !clears &&
    !status &&
    repeatKeyOf(write) === undefined
  )
}

type Row = Readonly<Record<string, unknown>>
type Answer = [
  nowMs: number,
  advanced: [place: number, state: string, status: string, entries: number][] | null,
  written: [outcome: string, state?: string, status?: string, entries?: number][] | null,
  tended: [unreported: Row[] | null, nextMs: number | null] | null,
  taken: Row[] | null,
  surveyed: StoredSurvey | 'undeclared' | null,
]
type StoredSurvey = Pick<SurveyResult, 'gate' | 'nowMs' | 'running'> & {
  readonly rate: string | null
  readonly groups: [group: string, waiting: number, running: number, rate: string | null][]
}

export interface ExchangeCall {
  readonly values: readonly (string | number | boolean | null)[]
  /** `isUndeclared`: the name's row is gone, so there is no survey. */
  answer(text: unknown): ExchangeResult & { readonly isUndeclared: boolean }
}

export function exchangeCall({ writes, tends = false, take, survey }: Exchange): ExchangeCall {
  // Stable, so the writes of one job keep their order.
  const sorted = [...writes.entries()].sort(([, a], [, b]) =>
    a.id < b.id ? -1 : Number(a.id > b.id),
  )
  const json = (value: unknown): string | null =>
    value === undefined ? null : JSON.stringify(value)
  const rows = writes.length === 0 ? undefined : sorted.map(([, write]) => rowOf(write))
  const areOrdinary = sorted.every(
    ([, write], at) => isOrdinary(write) && write.id !== sorted[at - 1]?.[1].id,
  )
  return {
    values: [json(rows), areOrdinary ? writes.length : 0, tends, json(take), json(survey)],
    answer(text) {
      const [nowMs, advanced, outcomes, tended, taken, surveyed]: Answer = JSON.parse(String(text))
      const written: WriteResult[] = []
      let [nextAdvanced, nextOutcome] = [0, 0]
      for (const [at, [index]] of sorted.entries()) {
        const isAdvanced = advanced?.[nextAdvanced]?.[0] === at + 1
        const [said, state, status, entries] =
          (isAdvanced ? advanced?.[nextAdvanced++] : outcomes?.[nextOutcome++]) ?? []
        const outcome = isAdvanced ? 'applied' : said
        written[index] = (
          outcome === 'absent' ? { outcome } : { outcome, state, status, entries }
        ) as WriteResult
      }
      const nextMs = tended?.[1] ?? neverMs
      return {
        written,
        taken: taken?.map(storedJobOf) ?? [],
        unreported: tended?.[0]?.map(storedJobOf) ?? [],
        nextInMs: nextMs >= neverMs ? undefined : Math.max(0, nextMs - nowMs),
        surveyed: surveyed === null || surveyed === 'undeclared' ? undefined : surveyOf(surveyed),
        isUndeclared: surveyed === 'undeclared',
      }
    },
  }
}

function surveyOf({ rate, groups, ...whole }: StoredSurvey): SurveyResult {
  return {
    ...whole,
    rate: rate ?? undefined,
    groups: groups.map(([group, waiting, running, own]) => ({
      group,
      waiting,
      running,
      rate: own ?? undefined,
    })),
  }
}
