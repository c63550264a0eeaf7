/**
 * Jobs and workflow runs in Redis: one script a call. All keys of a name share a hash tag, so in a cluster each name lives
 * on one primary, and different names spread over all.
 */

import type {
  Exchange,
  ExchangeResult,
  SurveyResult,
  WriteResult,
} from '../../../ports/jobs/job-exchange.ts'
import type { AddResult, JobKind, JobStore, NewJob } from '../../../ports/jobs/job-store.ts'
import {
  type JobState,
  neverMs,
  type StoredJob,
  type StoredStatus,
} from '../../../ports/jobs/stored-job.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { pageStart } from '../../shared/jobs/job-rows.ts'
import { repeatKeyOf, stateListFor } from '../../shared/jobs/write-rules.ts'
import { keptSubscription } from '../../shared/kept-subscription.ts'
import { escapedName, scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { exchangeScript } from './exchange-script.ts'
import {
  addScript,
  countsScript,
  fieldsScript,
  getScript,
  journalScript,
  keepFirstScript,
  listScript,
  pauseScript,
} from './scripts.ts'
import { redisJobValues } from './stored-values.ts'

type Shown = readonly [
  id: string,
  row: string,
  input: string,
  meta: string,
  progress?: string | null | false,
  result?: string | null | false,
]

const statuses: readonly StoredStatus[] = [
  'delayed',
  'waiting',
  'running',
  'compensating',
  'parked',
  'completed',
  'failed',
  'cancelled',
]

export function redisJobs(
  connection: RedisConnection,
  { namespace, timers }: { readonly namespace: string; readonly timers: Timers },
): JobStore {
  // Escaped, so that no brace in a name ends the tag, and no name and id together give the key of another.
  const tag = (name: string): string => `{holdfast:jobs:${scopeOf(namespace, escapedName(name))}}:`
  const namesKey = [`{holdfast:jobs:${scopeOf(namespace, '')}}:names`]
  const run = <Answer>(
    script: string,
    name: string,
    values: readonly (string | number)[],
  ): Promise<Answer> => connection.script(script, [`${tag(name)}name`], values) as Promise<Answer>

  const store: JobStore = {
    pollMs: 5_000,
    declare: (name, kind) =>
      connection.script(keepFirstScript, namesKey, [name, kind]) as Promise<JobKind>,
    async names() {
      const fields = (await connection.script(fieldsScript, namesKey, [])) as string[]
      const all = fields.flatMap((name, at) =>
        at % 2 === 0 ? [{ name, kind: fields[at + 1] as JobKind }] : [],
      )
      all.sort((one, other) => (one.name < other.name ? -1 : 1))
      return Promise.all(
        all.map(async (one) => ({ ...one, isPaused: (await store.counts(one.name)).isPaused })),
      )
    },
    pause: (name, isPaused) => run<void>(pauseScript, name, [tag(name), Number(isPaused)]),
    async add(name, jobs) {
      const texts = jobs.flatMap(({ input, meta, entry }) => [input, meta, entry?.value ?? ''])
      type Other = readonly [place: number, id: string, input?: string, meta?: string]
      const others = await run<Other[]>(addScript, name, [
        tag(name),
        JSON.stringify(jobs.map(tupleOf)),
        ...texts,
      ])
      const added: AddResult[] = Array(jobs.length).fill({ outcome: 'added' })
      for (const [place, id, input, meta = ''] of others) {
        added[place - 1] =
          input === undefined ? { outcome: 'debounced', id } : { outcome: 'exists', input, meta }
      }
      return added
    },
    exchange: async (name, exchange) =>
      exchangedOf(await run(exchangeScript, name, argumentsOf(tag(name), exchange))),
    get: async (name, ids) => liveJobs(...(await run<[string, Shown[]]>(getScript, name, ids))),
    async journal(name, id, after, limit) {
      const entries = await run<[string, string][]>(journalScript, name, [
        id,
        after,
        after + limit - 1,
      ])
      return entries.map(([key, value]) => (key === '' ? { value } : { value, key }))
    },
    async list(name, page) {
      const { status, group, isNewestFirst, fromMs, toMs, limit } = page
      const values = [
        status,
        Number(isNewestFirst),
        ...pageStart(page),
        isNewestFirst ? fromMs : toMs,
        limit,
        Number(group !== undefined),
        group ?? '',
      ]
      const [now, jobs, changed, id] = await run<[string, Shown[], string?, string?]>(
        listScript,
        name,
        values,
      )
      return {
        jobs: liveJobs(now, jobs),
        next: id === undefined ? undefined : { changedAtMs: Number(changed), id },
      }
    },
    async counts(name) {
      const [ready = 0, oldestMs = 0, leased = 0, paused, ...counts] = await run<number[]>(
        countsScript,
        name,
        statuses,
      )
      const byStatus = Object.fromEntries(statuses.map((status, at) => [status, counts[at]]))
      return { statuses: byStatus, ready, oldestMs, leased, isPaused: paused === 1 }
    },
    watch: (name, hint, wake) =>
      keptSubscription(timers, wake, (changed) =>
        connection.subscribe(tag(name) + hint, { message: changed, missed: changed }),
      ),
  }
  return { ...store, storedValues: redisJobValues(connection, store, tag) }
}

const tupleOf = ({
  id,
  group,
  priority,
  delayMs,
  hasParent,
  debounce,
  entry,
}: NewJob): readonly unknown[] => [
  id,
  group,
  priority,
  delayMs,
  hasParent,
  debounce?.key ?? '',
  debounce?.delayMaxMs ?? 0,
  entry !== undefined,
  entry?.key ?? '',
]

function argumentsOf(channel: string, exchange: Exchange): readonly string[] {
  const values = [channel, '']
  const placed = (text: string | undefined): number | undefined =>
    text === undefined ? undefined : values.push(text)
  const writes = exchange.writes.map((write) => {
    const { id, lease, receipt, seen, clears, attempt, entries, move } = write
    const end = move?.to === 'end' ? move : undefined
    return {
      id,
      lease,
      receipt,
      seen,
      clears,
      attempt,
      pin: write.status,
      from: write.from?.join(),

      states: stateListFor(write),
      key: repeatKeyOf(write),
      progress: placed(write.progress),
      entries: entries?.length
        ? entries.map(({ value, key = '' }) => [placed(value), key])
        : undefined,

      move: move?.to,
      ms: move && 'inMs' in move ? move.inMs : undefined,
      ending: end?.status,
      result: placed(end?.result),
    }
  })
  values[1] = JSON.stringify({ ...exchange, writes })
  return values
}

type Group = readonly [group: string, waiting: number, running: number, rate: string]
type Answer = readonly [
  now: string,
  written: string,
  taken: Shown[],
  unreported: Shown[],
  nextDue: string,
  surveyed: readonly [] | readonly [gate: string, running: number, rate: string, groups: Group[]],
]

function exchangedOf([now, written, taken, unreported, nextDue, survey]: Answer): ExchangeResult {
  const surveyed: SurveyResult | undefined =
    survey.length === 0
      ? undefined
      : {
          gate: Number(survey[0]),
          nowMs: Number(now),
          running: survey[1],
          rate: survey[2] || undefined,
          groups: survey[3].map(([group, waiting, running, rate]) => ({
            group,
            waiting,
            running,
            rate: rate || undefined,
          })),
        }
  return {
    written: written === '' ? [] : written.split(',').map(writtenOf),
    taken: taken.map(jobOf),
    unreported: unreported.map(jobOf),
    nextInMs: Number(nextDue) >= neverMs ? undefined : Math.max(0, Number(nextDue) - Number(now)),
    surveyed,
  }
}

function writtenOf(text: string): WriteResult {
  const [outcome, state, status, entries] = text.split(' ')
  return (
    outcome === 'absent' ? { outcome } : { outcome, state, status, entries: Number(entries) }
  ) as WriteResult
}

const liveJobs = (now: string, jobs: readonly Shown[]): readonly StoredJob[] =>
  jobs.map(jobOf).filter(({ state, dueAtMs }) => state !== 'ended' || dueAtMs > Number(now))

/** The first fields of a job's `r`, in the order of `rowFields` in `prelude.ts`. */
type Row = readonly [
  JobState,
  StoredStatus,
  string,
  number,
  number,
  string,
  number,
  string,
  string,
  string,
  string,
]

function jobOf([id, row, input, meta, progress, result]: Shown): StoredJob {
  const [
    state,
    status,
    group,
    priority,
    attempt,
    lease,
    entries,
    created,
    started,
    changed,
    due,
  ]: Row = JSON.parse(row)
  return {
    id,
    state,
    status,
    input,
    meta,
    group,
    priority,
    attempt,
    entries,
    lease: lease || undefined,
    progress: typeof progress === 'string' ? progress : undefined,
    result: typeof result === 'string' ? result : undefined,
    createdAtMs: Number(created),
    startedAtMs: started === '' ? undefined : Number(started),
    changedAtMs: Number(changed),
    dueAtMs: Number(due),
  }
}
