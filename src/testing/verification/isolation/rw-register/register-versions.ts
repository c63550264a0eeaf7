/**
 * Infers the version order of each register from the assumptions in `register-index.ts`. A cyclic order is reported and then
 * discarded.
 *
 * A version is a value of the register, and `null` is the initial state. Example: T1 reads x = 1 and writes x = 2, so 1 comes
 * before 2. If T2 reads x = 2 and writes x = 1, the order is cyclic, and any dependency derived from it would be arbitrary.
 */
import type { Budget } from '../budget.ts'
import type { Findings } from '../findings.ts'
import { scalarText } from '../formatting.ts'
import { createGraphBuilder, ww } from '../graph.ts'
import type { IsolationLevel } from '../levels.ts'
import { findComponents } from '../strongly-connected-components.ts'
import type { RegisterTransaction, Scalar } from '../transaction.ts'
import {
  externals,
  type Predecessor,
  type Register,
  type RegisterIndex,
  type Version,
} from './register-index.ts'

/**
 * Fills `before` of every register.
 * @param weakest the weakest isolation levels that a cyclic order violates, if the assumptions change the default.
 */
export function orderVersions(
  index: RegisterIndex,
  history: readonly RegisterTransaction[],
  findings: Findings,
  weakest: readonly IsolationLevel[] | undefined,
  budget: Budget,
): void {
  if (index.assumptions.writesFollowReads !== false) {
    for (const transaction of history) {
      if (transaction.status !== 'committed') continue
      for (const [key, { read, written }] of externals(transaction)) {
        if (read === undefined || written === undefined) continue
        addBefore(index, key, read, written, 'writes follow reads')
      }
    }
  }
  if (index.assumptions.linearizableKeys === true) orderByTime(index, history, budget)
  for (const register of index.registers.values()) {
    budget.spend(register.before.size)
    const cycle = findVersionCycle(register, budget)
    if (cycle === undefined) continue
    const versions = cycle.slice(0, 8).map(scalarText).join(', ')
    const words = `the versions ${versions} of ${scalarText(register.key)} each came before the others`
    const transactions = cycle.flatMap((version) => {
      return version === null ? [] : (register.writers.get(version) ?? [])
    })
    findings.add({ name: 'cyclic-versions', transactions, words }, weakest)
    register.before.clear()
  }
}

/** Records that `earlier` precedes `later`. A value that several transactions wrote names no single version, so it is skipped. */
function addBefore(
  index: RegisterIndex,
  key: Scalar,
  earlier: Version,
  later: Version,
  because: Predecessor['because'],
): void {
  const register = index.registers.get(key)
  const isUnique = (version: Version): boolean =>
    index.isInitial(version) || (version !== null && !register?.repeated.has(version))
  if (register === undefined || earlier === later || !isUnique(earlier) || !isUnique(later)) return
  const version = index.isInitial(earlier) ? null : earlier
  const next = index.isInitial(later) ? null : later
  if (version === next) return
  const list = register.before.get(next) ?? []
  register.before.set(next, list)
  list.push({ version, because })
}

/**
 * One committed transaction on one register. `first` is the version that it read before writing, or else the one that it wrote.
 * `last` is the version that it wrote, or else the one that it read.
 */
interface Access {
  readonly calledAt: number
  readonly returnedAt: number
  readonly first: Version
  readonly last: Version
}

/**
 * Orders the versions of each register by real time: if access A returned before access B was called, `A.last` precedes `B.first`.
 *
 * Linking all such pairs would be quadratic, so this sweeps over the accesses in the order of their calls. `returns[0..next)` are
 * those that returned before the current call, and `latest` holds the ones among them that no other one follows. Example: for
 * the intervals A = [0, 1], B = [2, 5], C = [3, 4] and D = [6, 7], B and C are linked to A, and D only to B and C.
 */
function orderByTime(
  index: RegisterIndex,
  history: readonly RegisterTransaction[],
  budget: Budget,
): void {
  const accesses = new Map<Scalar, Access[]>()
  for (const transaction of history) {
    if (transaction.status !== 'committed') continue
    for (const [key, { read, written }] of externals(transaction)) {
      const first = read === undefined ? (written ?? null) : read
      const list = accesses.get(key) ?? []
      accesses.set(key, list)
      const { calledAt, returnedAt } = transaction
      list.push({ calledAt, returnedAt, first, last: written ?? first })
    }
  }
  for (const [key, list] of accesses) {
    let latest: Access[] = []
    const returns = list.toSorted((left, right) => left.returnedAt - right.returnedAt)
    let next = 0
    for (const access of list.toSorted((left, right) => left.calledAt - right.calledAt)) {
      for (; (returns[next]?.returnedAt ?? Infinity) < access.calledAt; next++) {
        const done = returns[next]
        if (done === undefined) break
        // Accesses that returned before `done` was called are ordered transitively through it.
        budget.spend(latest.length + 1)
        latest = latest.filter(({ returnedAt }) => returnedAt >= done.calledAt)
        latest.push(done)
      }
      budget.spend(latest.length)
      for (const done of latest) addBefore(index, key, done.last, access.first, 'linearizable keys')
    }
  }
}

/** Returns the versions of one strongly connected component of the order, or `undefined` if the order has no cycle. */
function findVersionCycle(register: Register, budget: Budget): readonly Version[] | undefined {
  if (register.before.size === 0) return undefined
  // The initial state precedes every write, so any predecessor of it closes a cycle.
  if (register.before.has(null)) return [null, register.before.get(null)?.[0]?.version ?? null]
  const numbers = new Map<Version, number>()
  const numberOf = (version: Version): number => {
    const existing = numbers.get(version)
    if (existing !== undefined) return existing
    numbers.set(version, numbers.size)
    return numbers.size - 1
  }
  const edges = [...register.before].flatMap(([later, list]) =>
    list.map(({ version }) => [numberOf(version), numberOf(later)] as const),
  )
  const builder = createGraphBuilder(numbers.size, budget)
  for (const [earlier, later] of edges) builder.link(earlier, later, ww)
  const { component, sizes } = findComponents(
    builder.graph(),
    { mask: ww, rwAdjacent: true },
    budget,
  )
  if (sizes.length === 0) return undefined
  return [...numbers].flatMap(([version, number]) => (component[number] === 0 ? [version] : []))
}
