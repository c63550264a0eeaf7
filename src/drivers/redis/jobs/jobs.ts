/**
 * Jobs and workflow runs in Redis. Each call is one script. All keys of a name share a hash tag, so in a cluster each name
 * lives on one primary, and different names spread across the primaries.
 */

import type { ExchangeResult } from '../../../core/ports/jobs/job-exchange.ts'
import type {
  AddResult,
  JobBatchStore,
  JobKind,
  JobStore,
} from '../../../core/ports/jobs/job-store.ts'
import type { StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import type { Clock, Timers } from '../../../core/runtime/clock.ts'
import { toPauseState } from '../../shared/jobs/job-rows.ts'
import { groupByName, withSingleName } from '../../shared/jobs/single-name.ts'
import { escapeName, scopeOf } from '../../shared/names.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { RedisConnection } from '../client.ts'
import { isCrossSlot, toRedisError } from '../server/errors.ts'
import { redisJobAdmin } from './admin.ts'
import {
  type AddArgument,
  type AddReply,
  type ExchangeReply,
  encodeAddRequest,
  encodeExchangeRequest,
  type JobReply,
  parseAddResults,
  parseExchangeResult,
  parseVisibleJobs,
} from './encoding.ts'
import { exchangeScript } from './exchange-script.ts'
import { listJobs } from './listing.ts'
import {
  addChildrenScript,
  addScript,
  countsScript,
  getScript,
  journalScript,
  outputScript,
  pauseForScript,
  pauseScript,
  readHashScript,
  setIfAbsentScript,
} from './scripts.ts'
import { redisJobSearch } from './search.ts'
import { redisJobValues } from './stored-values.ts'

/** The request of one job name within a batched script call. */
interface BatchItem<Reply, Result> {
  readonly name: string
  encode(addArgument: AddArgument): unknown
  parse(reply: Reply, nowMs: number): Result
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
export function createKeyPrefixes(namespace: string): (name: string) => string {
  const prefixes = new Map<string, string>()
  return (name) => {
    // Escaping keeps a brace in a name from ending the hash tag, and keeps the keys of different names and ids distinct.
    if (!prefixes.has(name))
      prefixes.set(name, `{holdfast:jobs:${scopeOf(namespace, escapeName(name))}}:`)
    return prefixes.get(name) as string
  }
}

export function redisJobs(
  connection: RedisConnection,
  { namespace, timers, runtime }: RedisJobsOptions,
): JobStore {
  const keyPrefix = createKeyPrefixes(namespace)
  const batch = createBatchStore(connection, keyPrefix, runtime.clock)
  const namesKey = [`${keyPrefix('')}names`]
  const runScript = <Reply>(
    script: string,
    name: string,
    values: readonly (string | number)[],
  ): Promise<Reply> =>
    connection.script(script, [`${keyPrefix(name)}name`], values) as Promise<Reply>

  const store: JobStore = {
    pollMs: 5_000,
    declare: (name, kind) =>
      connection.script(setIfAbsentScript, namesKey, [name, kind]) as Promise<JobKind>,
    async names() {
      const fields = (await connection.script(readHashScript, namesKey, [])) as string[]
      const names = fields.flatMap((name, index) =>
        index % 2 === 0 ? [{ name, kind: fields[index + 1] as JobKind }] : [],
      )
      names.sort((a, b) => (a.name < b.name ? -1 : 1))
      return Promise.all(
        names.map(async (entry) => {
          const { isPaused, pausedUntilMs } = await store.counts(entry.name)
          return { ...entry, isPaused, ...(pausedUntilMs !== undefined && { pausedUntilMs }) }
        }),
      )
    },
    pause: (name, isPaused) =>
      runScript<void>(pauseScript, name, [keyPrefix(name), Number(isPaused)]),
    pauseFor: (name, forMs) => runScript<void>(pauseForScript, name, [forMs]),
    ...withSingleName(batch),
    // In a cluster each name has its own slot, and must not wait for another name's primary.
    batch: connection.isCluster ? undefined : batch,
    async get(name, ids, includesExpired) {
      const [now, jobs] = await runScript<[string, JobReply[]]>(getScript, name, ids)
      return parseVisibleJobs(now, jobs, includesExpired)
    },
    async journal(name, id, after, limit) {
      const entries = await runScript<[string, string][]>(journalScript, name, [
        id,
        after,
        after + limit - 1,
      ])
      return entries.map(([key, value]) => (key === '' ? { value } : { value, key }))
    },
    output: (name, id, after, limit) => runScript(outputScript, name, [id, after, limit]),
    list: (name, page) => listJobs((script, values) => runScript(script, name, values), page),
    async counts(name) {
      const [ready = 0, oldestMs = 0, leased = 0, paused, untilMs, ...counts] = await runScript<
        number[]
      >(countsScript, name, statuses)
      const byStatus = Object.fromEntries(statuses.map((status, index) => [status, counts[index]]))
      return { statuses: byStatus, ready, oldestMs, leased, ...toPauseState(paused, untilMs) }
    },
    search: redisJobSearch((name) => (script, values) => runScript(script, name, values)),
    admin: redisJobAdmin(connection, keyPrefix),
    watch: (name, kind, wake) =>
      subscribeWithRetry(timers, wake, (onChange) =>
        connection.subscribe(keyPrefix(name) + kind, { message: onChange, missed: onChange }),
      ),
  }
  return { ...store, storedValues: redisJobValues(connection, store, keyPrefix) }
}

function createBatchStore(
  connection: RedisConnection,
  keyPrefix: (name: string) => string,
  clock: Clock,
): JobBatchStore {
  let canBatchNames = true
  const nextSweepAtMs = new Map<string, number>()

  /** Returns whether a tag sweep is due, and if so schedules the next one. */
  function claimSweep(name: string): boolean {
    const nowMs = clock.monotonicMs()
    if (nowMs < (nextSweepAtMs.get(name) ?? nowMs)) return false
    nextSweepAtMs.set(name, nowMs + sweepEveryMs)
    return true
  }

  async function runInOneScript<Reply, Result>(
    script: string,
    items: readonly BatchItem<Reply, Result>[],
  ): Promise<readonly (Result | Error)[]> {
    const values = ['']
    const addArgument = (text: string): number => values.push(text)
    values[0] = JSON.stringify(items.map(({ encode }) => encode(addArgument)))
    const keys = items.map(({ name }) => `${keyPrefix(name)}name`)
    const [now, replies] = (await connection.script(script, keys, values)) as [
      string,
      (Reply | string)[],
    ]
    return items.map(({ parse }, index) => {
      const reply = replies[index] as Reply | string
      return typeof reply === 'string' ? toRedisError(new Error(reply)) : parse(reply, Number(now))
    })
  }

  /** A proxy can make several servers look like one. After a cross-slot error, each name gets its own call, as in a cluster. */
  async function runBatch<Reply, Result>(
    script: string,
    items: readonly BatchItem<Reply, Result>[],
  ): Promise<readonly (Result | Error)[]> {
    try {
      if (canBatchNames || items.length === 1) return await runInOneScript(script, items)
    } catch (error) {
      if (items.length === 1 || !isCrossSlot(error)) throw error
      canBatchNames = false
    }
    const separateCalls = items.map((item) =>
      runInOneScript(script, [item]).catch((error: Error) => [error]),
    )
    return (await Promise.all(separateCalls)).map(([result]) => result as Result | Error)
  }

  return {
    isSerial: true,
    async add(jobs) {
      const { names, groups, inOrder } = groupByName(jobs)
      const items = groups.map((group, index): BatchItem<AddReply, readonly AddResult[]> => {
        const name = names[index] as string
        return {
          name,
          encode: (addArgument) => encodeAddRequest(keyPrefix(name), group, addArgument),
          parse: (reply) => parseAddResults(group.length, reply),
        }
      })
      const areChildren = jobs.every(({ job }) => job.hasParent)
      return inOrder(await runBatch(areChildren ? addChildrenScript : addScript, items))
    },
    exchange(requests) {
      // Sweeping at most one name keeps the script short.
      const nameToSweep = requests.find(
        ({ name, exchange }) => exchange.tends && claimSweep(name),
      )?.name
      return runBatch(
        exchangeScript,
        requests.map(
          ({ name, exchange }): BatchItem<ExchangeReply, ExchangeResult> => ({
            name,
            encode: (addArgument) =>
              encodeExchangeRequest(
                keyPrefix(name),
                exchange,
                addArgument,
                name === nameToSweep || undefined,
              ),
            parse(reply, nowMs) {
              const [, , , maintenance] = reply
              if (maintenance && maintenance[3] === 1) nextSweepAtMs.delete(name)
              return parseExchangeResult(reply, nowMs)
            },
          }),
        ),
      )
    },
  }
}
