/**
 * Finds the services whose stores hold a name. Drivers have no identity that could be compared, so two services count as
 * sharing a store when both show the same entry.
 *
 * Two caches save requests. `comparisons` says for a kind and a pair of services whether they share a store. `locations` has
 * the result of the last `names` of a kind: for each name, one service for each store that holds it.
 */

import type { Outcomes, WorkHealth } from '../../work/health/types.ts'
import type { KindNames, StoredWork } from '../../work/stored-work.ts'
import type { WorkEntry, WorkKind, WorkName } from '../../work/types.ts'

export interface Provider {
  readonly service: string
  readonly work: StoredWork
  isReady(): boolean
}

export interface StoreDirectory {
  /** The ready services, without those that are known to share an earlier one's store for this kind. */
  distinct(kind: WorkKind): readonly Provider[]
  /** The names of all stores. Counts of one name in several stores are added. */
  names(kind: WorkKind): Promise<KindNames>
  /** One service for each store that has the name; if none has, one with a broker, which lists no names, or the first. */
  locate(kind: WorkKind, name: string): Promise<readonly Provider[]>
}

interface NameSource {
  readonly provider: Provider
  readonly one: WorkName
}

/** A release can give a service another store. */
const comparisonTtlMs = 300_000
const locationTtlMs = 30_000

export function createStoreDirectory(providers: () => readonly Provider[]): StoreDirectory {
  const comparisons = new Map<string, { readonly isSame: boolean; readonly atMs: number }>()
  const locations = new Map<
    WorkKind,
    {
      readonly held: Map<string, NameSource[]>
      readonly broker?: Provider | undefined
      readonly atMs: number
    }
  >()
  const keyOf = (kind: WorkKind, pair: readonly Provider[]): string =>
    JSON.stringify([kind, ...pair.map(({ service }) => service).sort()])

  function getComparison(kind: WorkKind, ...pair: Provider[]): boolean | undefined {
    const comparison = comparisons.get(keyOf(kind, pair))
    return comparison && Date.now() - comparison.atMs < comparisonTtlMs
      ? comparison.isSame
      : undefined
  }

  const distinct = (kind: WorkKind): Provider[] =>
    providers().filter(
      (provider, at, all) =>
        !all.slice(0, at).some((other) => getComparison(kind, provider, other)),
    )

  /** If the comparison is inconclusive, the stores count as the same, so that no action is applied twice. */
  async function isSame(kind: KindNames, one: NameSource, other: NameSource): Promise<boolean> {
    const cached = getComparison(kind.kind, one.provider, other.provider)
    if (cached !== undefined) return cached
    const isSame = (await compare(kind, one, other)) ?? (await compare(kind, other, one))
    if (isSame !== undefined)
      comparisons.set(keyOf(kind.kind, [one.provider, other.provider]), {
        isSame,
        atMs: Date.now(),
      })
    return isSame ?? true
  }

  async function names(kind: WorkKind): Promise<KindNames> {
    const results = await queryAll(distinct(kind), async (provider) => ({
      provider,
      found: await provider.work.names(kind),
    }))
    const held = new Map<string, NameSource[]>()
    for (const { provider, found } of results) {
      for (const one of found.names) {
        const earlier = held.get(one.name) ?? []
        let isNew = true
        for (const other of earlier) isNew &&= !(await isSame(found, other, { provider, one }))
        if (isNew) held.set(one.name, [...earlier, { provider, one }])
      }
    }
    const broker = results.find(({ found }) => found.isBroker)?.provider
    locations.set(kind, { held, broker, atMs: Date.now() })
    const merged = [...held.values()].map((all) => all.map(({ one }) => one).reduce(mergeNames))
    // A broker has only some of the statuses.
    const [statuses = []] = results
      .map(({ found }) => found.statuses)
      .sort((a, b) => b.length - a.length)
    return { kind, statuses, names: merged, ...(broker && { isBroker: true }) }
  }

  async function locate(kind: WorkKind, name: string): Promise<readonly Provider[]> {
    const all = distinct(kind)
    if (all.length === 1) return all
    const getOwners = () =>
      (locations.get(kind)?.held.get(name) ?? []).map(({ provider }) => provider)
    const isFresh = Date.now() - (locations.get(kind)?.atMs ?? 0) < locationTtlMs
    const owners = getOwners()
    const isUsable = isFresh && owners.length > 0 && owners.every((owner) => owner.isReady())
    if (!isUsable) await names(kind)
    if (getOwners().length > 0) return getOwners()
    const broker = locations.get(kind)?.broker
    return broker ? [broker] : all.slice(0, 1)
  }

  return { distinct, names, locate }
}

/** Queries all services, and ignores one whose last process exits during the call. */
export async function queryAll<Result>(
  providers: readonly Provider[],
  query: (provider: Provider) => Promise<Result>,
): Promise<Result[]> {
  const outcomes = await Promise.allSettled(providers.map(query))
  const results = outcomes.flatMap((outcome) =>
    outcome.status === 'fulfilled' ? [outcome.value] : [],
  )
  for (const [at, outcome] of outcomes.entries()) {
    if (outcome.status === 'fulfilled') continue
    if (results.length === 0 || providers[at]?.isReady()) throw outcome.reason
  }
  return results
}

const fingerprint = (entry: WorkEntry | undefined): string | undefined =>
  entry && JSON.stringify([entry.status, entry.atMs, entry.dueAtMs, entry.attempts])

/**
 * Checks whether two services share a store. Returns `undefined` if the first has no entry that stays unchanged during the
 * comparison.
 */
async function compare(
  { kind, statuses }: KindNames,
  { provider, one: { name, counts } }: NameSource,
  to: NameSource,
): Promise<boolean | undefined> {
  for (const { status } of statuses) {
    if (counts[status] === 0) continue
    const [entry] = (await provider.work.list(kind, name, { status, limit: 1 })).entries
    if (entry === undefined) continue
    const read = async ({ work }: Provider) => fingerprint(await work.show(kind, name, entry.id))
    const before = await read(provider)
    const other = await read(to.provider)
    const after = await read(provider)
    if (before !== undefined && before === after) return before === other
  }
  return undefined
}

function mergeNames(a: WorkName, b: WorkName): WorkName {
  const counts = Object.entries(a.counts).flatMap(([status, count]) => {
    const more = b.counts[status]
    return more === undefined ? [] : [[status, count + more]]
  })
  return {
    ...a,
    counts: Object.fromEntries(counts),
    isPartial: a.isPartial || b.isPartial,
    overdue: (a.overdue ?? 0) + (b.overdue ?? 0) || undefined,
    isPaused: a.isPaused || b.isPaused,
    health: a.health && b.health && mergeHealth(a.health, b.health),
    actions: [...new Set([...a.actions, ...b.actions])],
  }
}

/** The health of a name that is in the stores of several services. */
function mergeHealth(a: WorkHealth, b: WorkHealth): WorkHealth {
  const isUnserved = ({ ready, workers }: WorkHealth): boolean =>
    ready > 0 && workers?.concurrency === 0
  // A backlog without workers is the worse one, and otherwise the older one is.
  const isSecondWorse = isUnserved(a) === isUnserved(b) ? b.oldestMs > a.oldestMs : isUnserved(b)
  const worse = isSecondWorse ? b : a
  const better = isSecondWorse ? a : b
  const sum = (period: 'recent' | 'earlier'): Outcomes => ({
    completed: a[period].completed + b[period].completed,
    failed: a[period].failed + b[period].failed,
    failedAttempts: a[period].failedAttempts + b[period].failedAttempts,
  })
  // The workers of one store do nothing for the backlog of the other.
  return {
    ...worse,
    expired: worse.expired + better.expired,
    stranded: worse.stranded ?? better.stranded,
    recent: sum('recent'),
    earlier: sum('earlier'),
  }
}
