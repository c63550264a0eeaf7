/**
 * Shrinks a failing run: it removes faults, shortens the rest, and then removes optional processes. Random streams are
 * independent, so removing a fault changes little else.
 *
 * Most bugs need one or two faults. Delta debugging (Zeller and Hildebrandt 2002, ddmin) takes many failing runs and can stop
 * at a local minimum, so single faults and all pairs are tried too. Single faults are tried first if failing runs are much
 * slower than passing ones, as they are with liveness failures.
 */
import type { Fault } from '../world.ts'

/** What shrinking may change. */
export interface Candidate {
  readonly faults: readonly Fault[]
  /** Optional processes left out. */
  readonly absent: readonly string[]
}

export interface ShrinkLimits {
  /** After this many runs, the smallest case so far is returned. Default 2_000. */
  readonly runsMax?: number
  /** Returns true once the time limit has passed. */
  readonly isOver?: () => boolean
  /** Called after the run without faults. Returns true if the failing run took much longer. */
  readonly isFailingLong?: () => boolean
}

type FailurePredicate = (candidate: Candidate) => Promise<boolean>

/**
 * Returns the smallest failing case found. `fails` runs a candidate and reports whether it fails in the same way as the
 * original.
 */
export async function shrinkCase(
  faults: readonly Fault[],
  optional: readonly string[],
  fails: FailurePredicate,
  { runsMax = 2_000, isOver = () => false, isFailingLong = () => false }: ShrinkLimits = {},
): Promise<Candidate> {
  let runs = 0
  const stillFails: FailurePredicate = async (candidate) =>
    !isOver() && ++runs <= runsMax && fails(candidate)
  const fewest = await shrinkPlan(
    faults,
    (plan) => stillFails({ faults: plan, absent: [] }),
    isFailingLong,
  )
  const shorter = await shorten(fewest, (plan) => stillFails({ faults: plan, absent: [] }))
  let absent: readonly string[] = []
  for (const name of optional) {
    const without = [...absent, name]
    if (await stillFails({ faults: shorter, absent: without })) absent = without
  }
  // Removing processes may have made more faults unnecessary.
  const last =
    absent.length === 0
      ? shorter
      : await shrinkPlan(shorter, (plan) => stillFails({ faults: plan, absent }))
  return { faults: last, absent }
}

/** The smallest plan found that still fails. */
export async function shrinkPlan(
  plan: readonly Fault[],
  fails: (plan: readonly Fault[]) => Promise<boolean>,
  isFailingLong: () => boolean = () => false,
): Promise<readonly Fault[]> {
  if (plan.length === 0 || (await fails([]))) return []
  if (plan.length === 1) return plan
  const singlesFirst = isFailingLong()
  const first = singlesFirst ? await findSingleFault(plan, fails) : undefined
  if (first !== undefined) return first
  const smallest = await deltaDebug(plan, fails)
  if (smallest.length === 1) return smallest
  const single = singlesFirst ? undefined : await findSingleFault(plan, fails)
  if (single !== undefined || smallest.length === 2) return single ?? smallest
  return (await findFaultPair(plan, fails)) ?? smallest
}

async function findSingleFault(
  plan: readonly Fault[],
  fails: (plan: readonly Fault[]) => Promise<boolean>,
): Promise<readonly Fault[] | undefined> {
  for (const fault of plan) if (await fails([fault])) return [fault]
  return undefined
}

async function deltaDebug(
  plan: readonly Fault[],
  fails: (plan: readonly Fault[]) => Promise<boolean>,
): Promise<readonly Fault[]> {
  let smallest = plan
  let parts = 2
  while (smallest.length > 1) {
    const smaller = await withoutOnePart(smallest, parts, fails)
    if (smaller !== undefined) {
      smallest = smaller
      parts = Math.max(parts - 1, 2)
    } else if (parts < smallest.length) parts = Math.min(parts * 2, smallest.length)
    else break
  }
  return smallest
}

async function findFaultPair(
  plan: readonly Fault[],
  fails: (plan: readonly Fault[]) => Promise<boolean>,
): Promise<readonly Fault[] | undefined> {
  for (const [at, first] of plan.entries()) {
    for (const second of plan.slice(at + 1)) {
      if (await fails([first, second])) return [first, second]
    }
  }
  return undefined
}

async function withoutOnePart(
  plan: readonly Fault[],
  parts: number,
  fails: (plan: readonly Fault[]) => Promise<boolean>,
): Promise<readonly Fault[] | undefined> {
  const size = Math.ceil(plan.length / parts)
  for (let start = 0; start < plan.length; start += size) {
    const rest = plan.filter((_, index) => index < start || index >= start + size)
    if (await fails(rest)) return rest
  }
  return undefined
}

/** Halves the duration of each fault for as long as the run still fails. */
async function shorten(
  plan: readonly Fault[],
  fails: (plan: readonly Fault[]) => Promise<boolean>,
): Promise<readonly Fault[]> {
  let shortest = plan
  for (const { id } of plan) {
    for (;;) {
      const candidate = shortest.map((fault) =>
        fault.id === id ? { ...fault, durationMs: Math.floor(fault.durationMs / 2) } : fault,
      )
      const before = shortest.find((fault) => fault.id === id)?.durationMs ?? 0
      if (before <= 1 || !(await fails(candidate))) break
      shortest = candidate
    }
  }
  return shortest
}
