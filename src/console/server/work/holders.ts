/**
 * Finds the services whose stores hold a name. Drivers have no identity that could be compared, so two services count as
 * sharing a store when both show the same entry.
 */
import type { WorkEntry, WorkKind, WorkName } from '../../work/contract.ts'
import { addedHealth } from '../../work/health/added-health.ts'
import type { KindNames, StoredWork } from '../../work/stored-work.ts'

export interface Lender {
  readonly service: string
  readonly work: StoredWork
  isReady(): boolean
}

export interface Holders {
  /** The ready services, without those that are known to share an earlier one's store for this kind. */
  distinct(kind: WorkKind): readonly Lender[]
  /** The names of all stores. Counts of one name in several stores are added. */
  names(kind: WorkKind): Promise<KindNames>
  /** One service for each store that has the name; the first service if none has. */
  of(kind: WorkKind, name: string): Promise<readonly Lender[]>
}

interface Held {
  readonly lender: Lender
  readonly one: WorkName
}

/** A release can give a service another store. */
const verdictKeptMs = 300_000
const holdersKeptMs = 30_000

export function holders(lenders: () => readonly Lender[]): Holders {
  const verdicts = new Map<string, { readonly isSame: boolean; readonly atMs: number }>()
  const known = new Map<WorkKind, { readonly held: Map<string, Held[]>; readonly atMs: number }>()
  const keyOf = (kind: WorkKind, pair: readonly Lender[]): string =>
    JSON.stringify([kind, ...pair.map(({ service }) => service).sort()])

  function verdictOf(kind: WorkKind, ...pair: Lender[]): boolean | undefined {
    const verdict = verdicts.get(keyOf(kind, pair))
    return verdict && Date.now() - verdict.atMs < verdictKeptMs ? verdict.isSame : undefined
  }

  const distinct = (kind: WorkKind): Lender[] =>
    lenders().filter(
      (lender, at, all) => !all.slice(0, at).some((other) => verdictOf(kind, lender, other)),
    )

  /** If the comparison is inconclusive, the stores count as the same, so that no action is applied twice. */
  async function isSame(kind: KindNames, one: Held, other: Held): Promise<boolean> {
    const kept = verdictOf(kind.kind, one.lender, other.lender)
    if (kept !== undefined) return kept
    const isSame = (await compare(kind, one, other)) ?? (await compare(kind, other, one))
    if (isSame !== undefined)
      verdicts.set(keyOf(kind.kind, [one.lender, other.lender]), { isSame, atMs: Date.now() })
    return isSame ?? true
  }

  async function names(kind: WorkKind): Promise<KindNames> {
    const answers = await askAll(distinct(kind), async (lender) => ({
      lender,
      found: await lender.work.names(kind),
    }))
    const held = new Map<string, Held[]>()
    for (const { lender, found } of answers) {
      for (const one of found.names) {
        const earlier = held.get(one.name) ?? []
        let isNew = true
        for (const other of earlier) isNew &&= !(await isSame(found, other, { lender, one }))
        if (isNew) held.set(one.name, [...earlier, { lender, one }])
      }
    }
    known.set(kind, { held, atMs: Date.now() })
    const merged = [...held.values()].map((all) => all.map(({ one }) => one).reduce(added))
    return { kind, statuses: answers[0]?.found.statuses ?? [], names: merged }
  }

  async function of(kind: WorkKind, name: string): Promise<readonly Lender[]> {
    const all = distinct(kind)
    if (all.length === 1) return all
    const heldBy = () => (known.get(kind)?.held.get(name) ?? []).map(({ lender }) => lender)
    const isFresh = Date.now() - (known.get(kind)?.atMs ?? 0) < holdersKeptMs
    if (!isFresh || heldBy().length === 0 || !heldBy().every((lender) => lender.isReady()))
      await names(kind)
    return heldBy().length > 0 ? heldBy() : all.slice(0, 1)
  }

  return { distinct, names, of }
}

/** Queries all services, and ignores one whose last process exits during the call. */
export async function askAll<Answer>(
  lenders: readonly Lender[],
  ask: (lender: Lender) => Promise<Answer>,
): Promise<Answer[]> {
  const ends = await Promise.allSettled(lenders.map(ask))
  const answers = ends.flatMap((end) => (end.status === 'fulfilled' ? [end.value] : []))
  for (const [at, end] of ends.entries())
    if (end.status === 'rejected' && (answers.length === 0 || lenders[at]?.isReady()))
      throw end.reason
  return answers
}

const stateOf = (entry: WorkEntry | undefined): string | undefined =>
  entry && JSON.stringify([entry.status, entry.atMs, entry.dueAtMs, entry.attempts])

/**
 * Checks whether two services share a store. Returns `undefined` if the first has no entry that stays unchanged during the
 * comparison.
 */
async function compare(
  { kind, statuses }: KindNames,
  { lender, one: { name, counts } }: Held,
  to: Held,
): Promise<boolean | undefined> {
  for (const { status } of statuses) {
    if (counts[status] === 0) continue
    const [entry] = (await lender.work.list(kind, name, { status, limit: 1 })).entries
    if (entry === undefined) continue
    const read = async ({ work }: Lender) => stateOf(await work.show(kind, name, entry.id))
    const [before, other, after] = [await read(lender), await read(to.lender), await read(lender)]
    if (before !== undefined && before === after) return before === other
  }
  return undefined
}

function added(one: WorkName, other: WorkName): WorkName {
  const counts = Object.entries(one.counts).flatMap(([status, count]) => {
    const more = other.counts[status]
    return more === undefined ? [] : [[status, count + more]]
  })
  return {
    ...one,
    counts: Object.fromEntries(counts),
    isPartial: one.isPartial || other.isPartial,
    isPaused: one.isPaused || other.isPaused,
    health: one.health && other.health && addedHealth(one.health, other.health),
    actions: [...new Set([...one.actions, ...other.actions])],
  }
}
