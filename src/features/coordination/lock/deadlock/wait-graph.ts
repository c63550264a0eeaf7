/**
 * The search for deadlocks in a wait-for graph. It is pure.
 *
 * A cycle alone proves nothing, because any holder of a semaphore can end a wait. So the graph is first reduced by every
 * wait that can still end. What is not in the graph counts as running, so a partial graph never shows a false deadlock.
 */

export interface Blocker {
  /** The number of permits that this holder has. */
  readonly count: number
  /** The ids of the waits that must all end before it releases them. */
  readonly waits: readonly string[]
}

export interface GraphWait {
  readonly id: string
  /** By the waiter's wall clock. It only chooses the victim, so skew does no harm. */
  readonly sinceMs: number
  /** The wait cannot end if this many permits are never released: 1 for a lock. */
  readonly blockedAt: number
  readonly blockers: readonly Blocker[]
}

/** @returns the waits that can never end, by id. */
export function findStuck<Wait extends GraphWait>(
  waits: readonly Wait[],
): ReadonlyMap<string, Wait> {
  const stuck = new Map(waits.map((wait) => [wait.id, wait]))
  for (let sizeBefore = -1; stuck.size !== sizeBefore;) {
    sizeBefore = stuck.size
    for (const { id, blockers, blockedAt } of stuck.values()) {
      const stuckCount = blockers
        .filter((blocker) => blocker.waits.some((other) => stuck.has(other)))
        .reduce((sum, { count }) => sum + count, 0)
      if (stuckCount < blockedAt) stuck.delete(id)
    }
  }
  return stuck
}

/**
 * A wait is the victim if every stuck wait that it depends on is older, and depends on it in turn. Every deadlock has such
 * a wait, and one that merely queues behind a deadlock is never chosen.
 * @returns the waits of the deadlock, starting with the victim, or `undefined` if this wait should go on.
 */
export function deadlockOfVictim<Wait extends GraphWait>(
  stuck: ReadonlyMap<string, Wait>,
  id: string,
): Wait[] | undefined {
  const victim = stuck.get(id)
  if (victim === undefined) return undefined
  /** Each wait that the victim depends on, with those that wait directly for it. */
  const reached = new Map<Wait, Wait[]>([[victim, []]])
  for (const wait of reached.keys()) {
    for (const nextId of wait.blockers.flatMap(({ waits }) => waits)) {
      const next = stuck.get(nextId)
      if (next === undefined) continue
      if (isYounger(next, victim)) return undefined
      if (!reached.has(next)) reached.set(next, [])
      reached.get(next)?.push(wait)
    }
  }
  const dependents = new Set([victim])
  for (const wait of dependents) for (const other of reached.get(wait) ?? []) dependents.add(other)
  return dependents.size === reached.size ? [...reached.keys()] : undefined
}

const isYounger = (wait: GraphWait, other: GraphWait): boolean =>
  wait.sinceMs === other.sinceMs ? wait.id > other.id : wait.sinceMs > other.sinceMs
