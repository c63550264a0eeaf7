/**
 * Three counting checks: transfers conserve the total balance, a counter stays between its certain and its possible additions,
 * and ids are unique.
 */
import type { History, Value } from '../history.ts'
import type { CounterInput, CounterOutput } from '../models/counter.ts'
import { type CheckReport, createFindings } from './findings.ts'

export type BankFinding = 'wrong total' | 'negative balance' | 'missing account'

export interface BankOptions {
  /** The accounts that every read must contain. */
  readonly accounts: readonly string[]
  /** What their balances must add up to. */
  readonly total: bigint
  /** Whether a balance may be negative. Default false. */
  readonly negativeAllowed?: boolean
}

/**
 * Checks that transfers conserve the total of all balances.
 *
 * @param reads balances of all accounts, each read as of one instant
 */
export function checkBank(
  reads: readonly ReadonlyMap<string, bigint>[],
  { accounts, total, negativeAllowed = false }: BankOptions,
): CheckReport<BankFinding> {
  const found = createFindings<BankFinding>()
  reads.forEach((balances, index) => {
    let sum = 0n
    for (const account of accounts) {
      const balance = balances.get(account)
      if (balance === undefined) found.add('missing account', `read ${index} lacks "${account}"`)
      else if (balance < 0n && !negativeAllowed) {
        found.add('negative balance', `read ${index}: "${account}" has ${balance}`)
      }
      sum += balance ?? 0n
    }
    if (sum !== total) found.add('wrong total', `read ${index} adds up to ${sum}, not ${total}`)
  })
  return found.report(reads.length > 0)
}

export type CounterFinding = 'too low' | 'too high'

/**
 * Checks each read of a counter against its bounds, in O(n log n) time. This is weaker than linearizability. An addition that
 * overlaps a read may or may not be included.
 */
export function checkCounter(
  history: History<CounterInput, CounterOutput>,
  initial = 0n,
): CheckReport<CounterFinding> {
  const found = createFindings<CounterFinding>()
  const reads = history.flatMap(({ input, output, calledAt, returnedAt }) =>
    input.type === 'read' && typeof output === 'bigint' ? [{ output, calledAt, returnedAt }] : [],
  )
  const adds = history.flatMap(({ input, calledAt, returnedAt }) =>
    input.type === 'add' ? [{ amount: input.amount, calledAt, returnedAt }] : [],
  )
  // The lower bound includes every decrement that was called, and every increment that has returned.
  const down = sumsByTime(adds.filter(({ amount }) => amount < 0n))
  const up = sumsByTime(adds.filter(({ amount }) => amount > 0n))
  for (const { output, calledAt, returnedAt } of reads) {
    const min = initial + up.returnedBefore(calledAt) + down.calledUntil(returnedAt)
    const max = initial + up.calledUntil(returnedAt) + down.returnedBefore(calledAt)
    if (output < min) found.add('too low', `read ${output} at ${calledAt}, at least ${min}`)
    if (output > max) found.add('too high', `read ${output} at ${calledAt}, at most ${max}`)
  }
  return found.report(reads.length > 0)
}

interface Addition {
  readonly amount: bigint
  readonly calledAt: number
  readonly returnedAt: number
}

function sumsByTime(adds: readonly Addition[]): {
  calledUntil(time: number): bigint
  returnedBefore(time: number): bigint
} {
  const called = prefixSums(adds.map(({ amount, calledAt }) => ({ amount, at: calledAt })))
  const returned = prefixSums(adds.map(({ amount, returnedAt }) => ({ amount, at: returnedAt })))
  return {
    calledUntil: (time) => called((at) => at <= time),
    returnedBefore: (time) => returned((at) => at < time),
  }
}

/** Returns a function that sums the earliest items for as long as their time passes a predicate. */
function prefixSums(
  items: readonly { readonly amount: bigint; readonly at: number }[],
): (passes: (at: number) => boolean) => bigint {
  const sorted = [...items].sort((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : 0))
  const upTo = [0n]
  for (const { amount } of sorted) upTo.push((upTo.at(-1) ?? 0n) + amount)
  return (passes) => {
    let low = 0
    let high = sorted.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (passes(sorted[middle]?.at ?? 0)) low = middle + 1
      else high = middle
    }
    return upTo[low] ?? 0n
  }
}

/**
 * Checks that no id was issued twice.
 *
 * @param ids the ids issued by all processes
 */
export function checkUniqueIds(ids: readonly Value[]): CheckReport<'given twice'> {
  const found = createFindings<'given twice'>()
  const seen = new Set<Value>()
  for (const id of ids) {
    if (seen.has(id)) found.add('given twice', `${String(id)} was given more than once`)
    seen.add(id)
  }
  return found.report(ids.length > 0)
}
