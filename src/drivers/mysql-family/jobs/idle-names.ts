/**
 * Answers the exchanges of idle workers from the shared poll. Only a name with something to do reaches the procedure.
 */
import type { BatchExchangeResult, NamedExchange } from '../../../core/ports/jobs/job-store.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import type { Poll, Polls } from '../polls.ts'
import { varchar } from '../sql.ts'
import { nowMs } from './sql.ts'

type Results = readonly (BatchExchangeResult | Error)[]

const firstDue = (state: string): string =>
  `coalesce((select due from holdfast_job force index (holdfast_job_due)
    where scope = k.wanted and state = '${state}' order by scope, state, due limit 1), ${neverMs})`
const firstExpiry = (table: string, scope: string): string =>
  `coalesce((select expires from ${table} force index (${table}_expires)
    where ${scope} = k.wanted order by ${scope}, expires limit 1), ${neverMs})`

/** Must find all that `holdfast_job_exchange_batch` would act on. A name whose row is gone has no answer. */
const jobPoll: Poll = {
  columns: `wanted ${varchar(310)} path '$[1]'`,
  answer: `json_array(${nowMs},
    least(${['running', 'reporting', 'delayed', 'ended'].map(firstDue)}, ${firstExpiry('holdfast_job_lease', 'job_scope')}),
    least(${firstExpiry('holdfast_job_rate', 'scope')}, ${firstExpiry('holdfast_job_debounce', 'scope')}),
    if(n.paused, null, (select 1 from holdfast_job force index (holdfast_job_ready)
      where scope = k.wanted and state = 'waiting' limit 1)))`,
  joins: 'straight_join holdfast_job_name n on n.scope = k.wanted',
}
type Answer = [nowMs: number, jobDueMs: number, cleanupDueMs: number, hasWaiting: 1 | null]

/** A take with shares also stores the state of a limiter. */
const isPoll = ({ exchange: { writes, tends, take } }: NamedExchange): boolean =>
  tends === true && writes.length === 0 && !(take && 'shares' in take)

const isEmpty = (result: Results[number]): boolean =>
  !(result instanceof Error) && result.taken.length === 0 && !result.surveyed?.groups.length

export class IdleNames {
  /** The names whose last exchange was a poll that found nothing. A busy name would only lose time with a further read. */
  readonly #idle = new Set<string>()
  readonly #poll: Polls['poll']
  readonly #scopeOf: (name: string) => string

  constructor(poll: Polls['poll'], scopeOf: (name: string) => string) {
    this.#poll = poll
    this.#scopeOf = scopeOf
  }

  markBusy(name: string): void {
    this.#idle.delete(name)
  }

  async exchange(
    requests: readonly NamedExchange[],
    send: (requests: readonly NamedExchange[]) => Promise<Results>,
  ): Promise<Results> {
    const areAllIdle = requests.every((request) => isPoll(request) && this.#idle.has(request.name))
    if (!areAllIdle) return this.#send(requests, send)
    const polled = await Promise.all(requests.map((request) => this.#pollFor(request)))
    const busy = requests.filter((_, index) => polled[index] === undefined)
    const results = (busy.length > 0 ? await this.#send(busy, send) : []).values()
    return polled.map((result) => result ?? (results.next().value as Results[number]))
  }

  async #send(
    requests: readonly NamedExchange[],
    send: (requests: readonly NamedExchange[]) => Promise<Results>,
  ): Promise<Results> {
    const results = await send(requests)
    for (const [index, request] of requests.entries()) {
      const result = results[index] as Results[number]
      if (isPoll(request) && isEmpty(result)) this.#idle.add(request.name)
      else this.#idle.delete(request.name)
    }
    return results
  }

  /** @returns `undefined` if the name needs the procedure. */
  async #pollFor({ name, exchange }: NamedExchange): Promise<BatchExchangeResult | undefined> {
    const [answer] = await this.#poll(jobPoll, this.#scopeOf(name))
    if (!answer) return undefined
    const [nowMs, jobDueMs, cleanupDueMs, hasWaiting] = JSON.parse(answer) as Answer
    const wantsJobs = exchange.take !== undefined || exchange.survey !== undefined
    if (Math.min(jobDueMs, cleanupDueMs) <= nowMs || (wantsJobs && hasWaiting)) return undefined
    const nextInMs = jobDueMs >= neverMs ? undefined : jobDueMs - nowMs
    return { written: [], taken: [], unreported: [], nextInMs }
  }
}
