/**
 * Checks each transaction's reads. It must see exactly its own earlier appends, and none of its later ones. Once it has seen
 * one write of another transaction, it must see all of them (monotonic atomic view). Two transactions that read the same
 * version and append to it are a lost update.
 */
import type { Budget } from '../budget.ts'
import type { Findings } from '../findings.ts'
import { listText, nameText, scalarText } from '../formatting.ts'
import type { ListTransaction, ReadListStep, Scalar } from '../transaction.ts'
import { type ListIndex, readContains } from './list-index.ts'

/**
 * What a transaction's next read of a key must return: its previous read (`start`), followed by its own appends since (`end`).
 * Before its first read `start` is unknown, so only the suffix is checked.
 */
interface ExpectedList {
  readonly start: readonly Scalar[] | undefined
  readonly end: Scalar[]
}

export function findListTransactionAnomalies(
  index: ListIndex,
  history: readonly ListTransaction[],
  findings: Findings,
  budget: Budget,
): void {
  const updates = new Map<Scalar, Map<string, number[]>>()
  for (const [txn, transaction] of history.entries()) {
    if (transaction.status !== 'committed') continue
    const { steps } = transaction
    budget.spend(steps.length)
    collectUpdates(txn, transaction, updates)
    if (steps.length < 2) continue
    findInternal(txn, transaction, findings, budget)
    findFutureReads(txn, transaction, index, findings, budget)
    findVanished(txn, transaction, index, history, findings, budget)
  }
  for (const [key, versions] of updates) {
    for (const [version, transactions] of versions) {
      if (transactions.length < 2) continue
      const [first, second] = transactions.map(nameText)
      const words =
        `${first} and ${second} both read ${scalarText(key)} as it was ${version} ` +
        'and appended to it: one of them updated what it had not seen'
      findings.add({ name: 'lost-update', transactions, words })
    }
  }
}

/**
 * Adds the transaction to `updates` (key → version → transactions) for each key that it read and then appended to. The version
 * is that of its first read, named by the last element. The name includes the type, so that 1 and "1" are different versions.
 *
 * In `firstReads`, a key is absent until the transaction touches it, holds the first read until the first append, and is
 * `undefined` from then on. A transaction is therefore added at most once per key, and never if it appended before it read.
 */
function collectUpdates(
  txn: number,
  { steps }: ListTransaction,
  updates: Map<Scalar, Map<string, number[]>>,
): void {
  const firstReads = new Map<Scalar, ReadListStep | undefined>()
  for (const step of steps) {
    if (step.kind === 'read') {
      if (!firstReads.has(step.key)) firstReads.set(step.key, step)
      continue
    }
    const read = firstReads.get(step.key)
    // From here on the transaction reads its own write: later reads are not of the version it updated.
    firstReads.set(step.key, undefined)
    if (read === undefined) continue
    const last = read.value?.at(-1)
    const version =
      last === undefined ? 'before any append' : `when ${typeof last} ${String(last)} was its end`
    const versions = updates.get(step.key) ?? new Map<string, number[]>()
    updates.set(step.key, versions)
    const transactions = versions.get(version) ?? []
    versions.set(version, transactions)
    transactions.push(txn)
  }
}

/** Finds a read that contradicts the earlier steps of its own transaction, as in: read [1], append 2, read [1 3 2]. */
function findInternal(
  txn: number,
  { steps }: ListTransaction,
  findings: Findings,
  budget: Budget,
): void {
  const expectations = new Map<Scalar, ExpectedList>()
  for (const step of steps) {
    const expected = expectations.get(step.key)
    if (step.kind === 'append') {
      if (expected !== undefined) expected.end.push(step.value)
      else expectations.set(step.key, { start: undefined, end: [step.value] })
      continue
    }
    const value = step.value ?? []
    budget.spend(value.length)
    if (expected !== undefined && !fits(value, expected)) {
      const wanted = listText([...(expected.start ?? ['…']), ...expected.end])
      const what = `${nameText(txn)} read ${scalarText(step.key)} = ${listText(value)}`
      const words = `${what}, but after its own earlier steps it should have been ${wanted}`
      findings.add({ name: 'internal', transactions: [txn], words })
      return
    }
    expectations.set(step.key, { start: value, end: [] })
  }
}

function fits(value: readonly Scalar[], { start, end }: ExpectedList): boolean {
  const before = value.length - end.length
  if (before < 0 || (start !== undefined && before !== start.length)) return false
  return (
    (start ?? []).every((element, at) => value[at] === element) &&
    end.every((element, at) => value[before + at] === element)
  )
}

/** Finds a read that contains an element which the same transaction appends only later, as in: read [1 2], append 2. */
function findFutureReads(
  txn: number,
  { steps }: ListTransaction,
  index: ListIndex,
  findings: Findings,
  budget: Budget,
): void {
  const reads = new Map<Scalar, ReadListStep[]>()
  for (const step of steps) {
    const earlier = reads.get(step.key) ?? []
    if (step.kind === 'read') {
      earlier.push(step)
      reads.set(step.key, earlier)
      continue
    }
    const list = index.keys.get(step.key)
    for (const read of earlier) {
      budget.spend(list?.consistent === false ? (read.value?.length ?? 0) : 1)
      if (list === undefined || !readContains(list, read.value, step.value)) continue
      const what = `${nameText(txn)} read ${scalarText(step.key)} = ${listText(read.value)}`
      const words = `${what} before it had itself appended ${scalarText(step.value)}`
      findings.add({ name: 'future-read', transactions: [txn], words })
      return
    }
  }
}

/**
 * Finds a read that misses an append of a transaction that an earlier read has already observed. Example: T1 appends 1 to x and
 * 2 to y, and T2 reads x = [1] and then y = [].
 *
 * `seen` maps each observed writer to a read that shows it. Only the writer of the last element of a read counts as observed,
 * and only its last append to a key is looked for.
 */
function findVanished(
  txn: number,
  { steps }: ListTransaction,
  index: ListIndex,
  history: readonly ListTransaction[],
  findings: Findings,
  budget: Budget,
): void {
  const seen = new Map<number, ReadListStep>()
  for (const step of steps) {
    if (step.kind !== 'read') continue
    const list = index.keys.get(step.key)
    if (list === undefined) continue
    for (const [writer, earlier] of seen) {
      const written = history[writer]?.steps ?? []
      budget.spend(written.length + (list.consistent ? 0 : (step.value?.length ?? 0)))
      const append = written.findLast((other) => other.kind === 'append' && other.key === step.key)
      if (append?.kind !== 'append' || readContains(list, step.value, append.value)) continue
      const words =
        `${nameText(txn)} saw ${nameText(writer)} in ${scalarText(earlier.key)} = ` +
        `${listText(earlier.value)}, and later read ${scalarText(step.key)} = ` +
        `${listText(step.value)}, without the ${scalarText(append.value)} that ${nameText(writer)} appended`
      findings.add({
        name: 'observed-transaction-vanishes',
        transactions: [txn, writer],
        words,
      })
      return
    }
    const last = step.value?.at(-1)
    const writer = last === undefined ? undefined : list.writers.get(last)
    const status = writer === undefined ? undefined : history[writer]?.status
    if (writer !== undefined && writer !== txn && status !== 'aborted') seen.set(writer, step)
  }
}
