/**
 * What a process knows of the counters. A caller waits for the databases only if its counter is new, altered or repeating.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Router } from '../map/router.ts'
import { getShard, type ShardSet } from '../map/shard-map.ts'
import type { QueryCatalog } from '../query/logical-catalog.ts'
import { counterId, readUniqueness, repeatingCounters, type Uniqueness } from './uniqueness.ts'

interface Known {
  /** The last answer of each database. */
  readonly answers: Map<string, Uniqueness>
  /** Each `table.column increment` that has been compared. */
  compared: ReadonlySet<string>
  problems?: ReadonlyMap<string, string>
  catalog?: QueryCatalog
  retryAtMs: number
  outage?: Outage
}

const retryMs = 1_000
const bySet = new WeakMap<ShardSet, Known>()

export function rememberCounters(set: ShardSet, answers: Map<string, Uniqueness>): void {
  const counters = [...answers.values()].flatMap((answer) => answer.counters)
  bySet.set(set, {
    answers,
    compared: new Set(counters.map((one) => `${counterId(set, one)} ${one.increment}`)),
    retryAtMs: answers.size < set.shards.size ? 0 : Infinity,
  })
}

/** A database without buckets generates no ids, and a resharding checks it first. */
const problemsOf = ({ set, owners }: Router, { answers }: Known) =>
  repeatingCounters(
    set,
    [...answers].flatMap(([name, answer]) => (owners.includes(name) ? answer : [])),
  )

async function refresh(router: Router, known: Known, catalog: QueryCatalog): Promise<void> {
  const { set, owners } = router
  known.catalog = catalog
  known.retryAtMs = Infinity
  const reads = [...new Set(owners)].map(async (name) => {
    const shard = getShard(set, name)
    known.answers.set(name, await shard.read(readUniqueness(shard, set.tables)))
  })
  const failure = (await Promise.allSettled(reads)).find((read) => read.status === 'rejected')
  known.problems = problemsOf(router, known)
  known.compared = new Set([...catalog.counters].map((entry) => entry.join(' ')))
  known.outage ??= trackOutage(set.node, { task: `counter check of the shards "${set.name}"` })
  if (!failure) return known.outage.recovered()
  known.retryAtMs = set.node.runtime.clock.monotonicMs() + retryMs
  if (!(failure.reason instanceof ClosedError)) known.outage.failed(failure.reason)
}

/** @returns the reason and the remedy, if the counters of this `table.column` repeat each other's ids. */
export async function findCounterProblem(
  router: Router,
  catalog: QueryCatalog,
  id: string,
): Promise<string | undefined> {
  const { set } = router
  if (!bySet.has(set)) rememberCounters(set, new Map())
  const known = bySet.get(set) as Known
  known.catalog ??= catalog
  known.problems ??= problemsOf(router, known)
  if (known.problems.has(id) || !known.compared.has(`${id} ${catalog.counters.get(id)}`))
    await refresh(router, known, catalog)
  else if (known.catalog !== catalog || set.node.runtime.clock.monotonicMs() >= known.retryAtMs)
    void refresh(router, known, catalog)
  return known.problems.get(id)
}
