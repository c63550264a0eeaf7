/**
 * Jobs and workflow runs in Redis. Each call is one script. All keys of a name share a hash tag, so in a cluster each name
 * lives on one primary, and different names spread across the primaries.
 */

import type { ExchangeResult } from '../../../ports/jobs/job-exchange.ts'
import type { AddResult, JobBatchStore, JobKind, JobStore } from '../../../ports/jobs/job-store.ts'
import type { StoredStatus } from '../../../ports/jobs/stored-job.ts'
import type { Clock, Timers } from '../../../runtime/clock.ts'
import { byName, withSingleName } from '../../shared/jobs/single-name.ts'
import { keptSubscription } from '../../shared/kept-subscription.ts'
import { escapedName, scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { isCrossSlot, redisError } from '../server/errors.ts'
import { redisJobAdmin } from './admin.ts'
import {
  type AddArgument,
  type AddReply,
  addRequestOf,
  addResultsOf,
  type ExchangeReply,
  exchangeRequestOf,
  exchangeResultOf,
  type JobReply,
  visibleJobs,
} from './calls.ts'
import { exchangeScript } from './exchange-script.ts'
import { listJobs } from './listing.ts'
import {
  addChildrenScript,
  addScript,
  countsScript,
  fieldsScript,
  getScript,
  journalScript,
  keepFirstScript,
  outputScript,
  pauseScript,
} from './scripts.ts'
import { redisJobValues } from './stored-values.ts'

/** The request of one job name within a batched script call. */
interface ScriptPart<Reply, Result> {
  readonly name: string
  request(argument: AddArgument): unknown
  result(reply: Reply, nowMs: number): Result
}

export const statuses: readonly StoredStatus[] = [
  'delayed',
  'waiting',
  'running',
  'compensating',
  'parked',
  'completed',
  'failed',
  'cancelled',
]

/** How often a worker checks a part of a name's tag index. If it finds stale members, the next check is due at once. */
const sweepEveryMs = 60_000

interface RedisJobsOptions {
  readonly namespace: string
  readonly timers: Timers
  readonly runtime: { readonly clock: Clock }
}

/** Returns a function that gives the prefix of all keys of a job name. The empty name gives the namespace's own prefix. */
export function keyTags(namespace: string): (name: string) => string {
  const tags = new Map<string, string>()
  return (name) => {
    // Escaping keeps a brace in a name from ending the hash tag, and keeps the keys of different names and ids distinct.
    if (!tags.has(name)) tags.set(name, `{holdfast:jobs:${scopeOf(namespace, escapedName(name))}}:`)
    return tags.get(name) as string
  }
}

export function redisJobs(
  connection: RedisConnection,
  { namespace, timers, runtime }: RedisJobsOptions,
): JobStore {
  const tag = keyTags(namespace)
  const batch = redisBatch(connection, tag, runtime.clock)
  const namesKey = [`${tag('')}names`]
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
    ...withSingleName(batch),
    // In a cluster each name has its own slot, and must not wait for another name's primary.
    batch: connection.isCluster ? undefined : batch,
    async get(name, ids, includesExpired) {
      const [now, jobs] = await run<[string, JobReply[]]>(getScript, name, ids)
      return visibleJobs(now, jobs, includesExpired)
    },
    async journal(name, id, after, limit) {
      const entries = await run<[string, string][]>(journalScript, name, [
        id,
        after,
        after + limit - 1,
      ])
      return entries.map(([key, value]) => (key === '' ? { value } : { value, key }))
    },
    output: (name, id, after, limit) => run(outputScript, name, [id, after, limit]),
    list: (name, page) => listJobs((script, values) => run(script, name, values), page),
    async counts(name) {
      const [ready = 0, oldestMs = 0, leased = 0, paused, ...counts] = await run<number[]>(
        countsScript,
        name,
        statuses,
      )
      const byStatus = Object.fromEntries(statuses.map((status, at) => [status, counts[at]]))
      return { statuses: byStatus, ready, oldestMs, leased, isPaused: paused === 1 }
    },
    admin: redisJobAdmin(connection, tag),
    watch: (name, hint, wake) =>
      keptSubscription(timers, wake, (changed) =>
        connection.subscribe(tag(name) + hint, { message: changed, missed: changed }),
      ),
  }
  return { ...store, storedValues: redisJobValues(connection, store, tag) }
}

function redisBatch(
  connection: RedisConnection,
  tag: (name: string) => string,
  clock: Clock,
): JobBatchStore {
  let sharesScripts = true
  const sweepsAtMs = new Map<string, number>()

  /** Returns whether a tag sweep is due, and if so schedules the next one. */
  function claimSweep(name: string): boolean {
    const nowMs = clock.monotonicMs()
    if (nowMs < (sweepsAtMs.get(name) ?? nowMs)) return false
    sweepsAtMs.set(name, nowMs + sweepEveryMs)
    return true
  }

  async function runShared<Reply, Result>(
    script: string,
    parts: readonly ScriptPart<Reply, Result>[],
  ): Promise<readonly (Result | Error)[]> {
    const values = ['']
    const argument = (text: string): number => values.push(text)
    values[0] = JSON.stringify(parts.map(({ request }) => request(argument)))
    const keys = parts.map(({ name }) => `${tag(name)}name`)
    const [now, replies] = (await connection.script(script, keys, values)) as [
      string,
      (Reply | string)[],
    ]
    return parts.map(({ result }, index) => {
      const reply = replies[index] as Reply | string
      return typeof reply === 'string' ? redisError(new Error(reply)) : result(reply, Number(now))
    })
  }

  /** A proxy can make several servers look like one. After a cross-slot error, each name gets its own call, as in a cluster. */
  async function run<Reply, Result>(
    script: string,
    parts: readonly ScriptPart<Reply, Result>[],
  ): Promise<readonly (Result | Error)[]> {
    try {
      if (sharesScripts || parts.length === 1) return await runShared(script, parts)
    } catch (error) {
      if (parts.length === 1 || !isCrossSlot(error)) throw error
      sharesScripts = false
    }
    const apart = parts.map((part) => runShared(script, [part]).catch((error: Error) => [error]))
    return (await Promise.all(apart)).map(([result]) => result as Result | Error)
  }

  return {
    isSerial: true,
    async add(jobs) {
      const { names, groups, inOrder } = byName(jobs)
      const parts = groups.map((group, index): ScriptPart<AddReply, readonly AddResult[]> => {
        const name = names[index] as string
        return {
          name,
          request: (argument) => addRequestOf(tag(name), group, argument),
          result: (reply) => addResultsOf(group.length, reply),
        }
      })
      const areChildren = jobs.every(({ job }) => job.hasParent)
      return inOrder(await run(areChildren ? addChildrenScript : addScript, parts))
    },
    exchange(requests) {
      // Sweeping at most one name keeps the script short.
      const swept = requests.find(({ name, exchange }) => exchange.tends && claimSweep(name))?.name
      return run(
        exchangeScript,
        requests.map(
          ({ name, exchange }): ScriptPart<ExchangeReply, ExchangeResult> => ({
            name,
            request: (argument) =>
              exchangeRequestOf(tag(name), exchange, argument, name === swept || undefined),
            result(reply, nowMs) {
              const [, , , maintenance] = reply
              if (maintenance && maintenance[3] === 1) sweepsAtMs.delete(name)
              return exchangeResultOf(reply, nowMs)
            },
          }),
        ),
      )
    },
  }
}
