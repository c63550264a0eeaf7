/**
 * Register anomalies that need no cycle: garbage, aborted (G1a), intermediate (G1b) and future reads, internal inconsistency,
 * lost updates, and observed transactions that vanish.
 */
import type { Budget } from '../budget.ts'
import type { Findings } from '../findings.ts'
import { nameText, scalarText } from '../formatting.ts'
import type { ReadRegisterStep, RegisterTransaction, Scalar } from '../transaction.ts'
import { externals, type Register, type RegisterIndex, type Version } from './register-index.ts'

export function findRegisterAnomalies(
  index: RegisterIndex,
  history: readonly RegisterTransaction[],
  findings: Findings,
  budget: Budget,
): void {
  // Key → version → the transactions that read this version and then wrote the key. Two of them are a lost update.
  const updates = new Map<Scalar, Map<Version, number[]>>()
  for (const [txn, transaction] of history.entries()) {
    if (transaction.status !== 'committed') continue
    budget.spend(transaction.steps.length)
    for (const step of transaction.steps) {
      if (step.kind === 'read') checkRead(index, txn, step, history, findings)
    }
    findInternal(txn, transaction, findings)
    findVanished(index, txn, transaction, history, findings, budget)
    for (const [key, { read, written }] of externals(transaction)) {
      if (read === undefined || written === undefined) continue
      const versions = updates.get(key) ?? new Map<Version, number[]>()
      updates.set(key, versions)
      const version = index.isInitial(read) ? null : read
      versions.set(version, [...(versions.get(version) ?? []), txn])
    }
  }
  for (const [key, versions] of updates) {
    for (const [version, transactions] of versions) {
      // If several transactions wrote the value, the readers may have seen different writes of it.
      if (version !== null && index.registers.get(key)?.repeated.has(version)) continue
      if (transactions.length < 2) continue
      const [first, second] = transactions.map(nameText)
      const what = `${first} and ${second} both read ${scalarText(key)} = ${scalarText(version)}`
      const words = `${what} and wrote over it: one of the two updates is lost`
      findings.add({ name: 'lost-update', transactions, words })
    }
  }
}

function checkRead(
  index: RegisterIndex,
  reader: number,
  { key, value }: ReadRegisterStep,
  history: readonly RegisterTransaction[],
  findings: Findings,
): void {
  const register = index.registers.get(key)
  if (value === null || index.isInitial(value) || register === undefined) return
  const what = `${nameText(reader)} read ${scalarText(key)} = ${scalarText(value)}`
  const attempt = register.attempts.get(value)
  if (attempt === undefined) {
    const words = `${what}, but no transaction of the history wrote that`
    findings.add({ name: 'garbage-read', transactions: [reader], words })
    return
  }
  // With several writers, it is unknown whether the read saw the aborted or intermediate write.
  if (register.repeated.has(value)) return
  if (history[attempt]?.status === 'aborted') {
    const words = `${what}, but ${nameText(attempt)}, which wrote that, had aborted`
    findings.add({ name: 'G1a', transactions: [reader, attempt], words })
    return
  }
  if (attempt === reader || register.intermediate.get(value) === undefined) return
  const words = `${what}, which ${nameText(attempt)} itself wrote over before it ended`
  findings.add({ name: 'G1b', transactions: [reader, attempt], words })
}

/**
 * Finds a read that contradicts its own transaction. For each key, `expected` is the value last read or written, which the next
 * read must return. `read` has the value read before any other step on the key. Writing that value later is a future read.
 */
function findInternal(txn: number, { steps }: RegisterTransaction, findings: Findings): void {
  const expected = new Map<Scalar, Version>()
  const read = new Map<Scalar, Set<Version>>()
  for (const { kind, key, value } of steps) {
    const name = scalarText(key)
    if (kind === 'write') {
      expected.set(key, value)
      if (!read.get(key)?.has(value)) continue
      const words = `${nameText(txn)} read ${name} = ${scalarText(value)} before it wrote that itself`
      findings.add({ name: 'future-read', transactions: [txn], words })
      return
    }
    const wanted = expected.get(key)
    if (wanted !== undefined && wanted !== value) {
      const what = `${nameText(txn)} read ${name} = ${scalarText(value)}`
      const words = `${what}, but after its own earlier steps it should have been ${scalarText(wanted)}`
      findings.add({ name: 'internal', transactions: [txn], words })
      return
    }
    // A read of the transaction's own write is not a future read, even if it writes that value again.
    if (wanted === undefined) read.set(key, (read.get(key) ?? new Set()).add(value))
    expected.set(key, value)
  }
}

/**
 * Finds a read that misses a write of a transaction whose other write was already seen. Example: T1 writes x = 1 and y = 1, and
 * T2 reads x = 1 and then y as never written.
 *
 * `seen` maps each observed writer to a read that shows it. Only external reads count, which are those that are the transaction's
 * first step on their key. `findInternal` checks the later ones.
 */
function findVanished(
  index: RegisterIndex,
  txn: number,
  transaction: RegisterTransaction,
  history: readonly RegisterTransaction[],
  findings: Findings,
  budget: Budget,
): void {
  const seen = new Map<number, ReadRegisterStep>()
  const externalReads = externals(transaction)
  const touched = new Set<Scalar>()
  for (const step of transaction.steps) {
    const register = index.registers.get(step.key)
    const isExternal = !touched.has(step.key) && externalReads.get(step.key)?.read !== undefined
    touched.add(step.key)
    if (step.kind !== 'read' || register === undefined || !isExternal) continue
    for (const [writer, earlier] of seen) {
      budget.spend(1)
      const access =
        history[writer] === undefined ? undefined : externals(history[writer]).get(step.key)
      if (access?.written === undefined || !isBefore(index, register, step.value, access)) continue
      const saw = `${nameText(txn)} saw ${scalarText(earlier.key)} = ${scalarText(earlier.value)}`
      const words =
        `${saw} of ${nameText(writer)}, and later read ${scalarText(step.key)} = ` +
        `${scalarText(step.value)}, as it was before ${nameText(writer)} wrote it`
      const transactions = [txn, writer]
      findings.add({ name: 'observed-transaction-vanishes', transactions, words })
      return
    }
    const writer = step.value === null ? undefined : register.writers.get(step.value)
    if (writer !== undefined && writer !== txn) seen.set(writer, step)
  }
}

/**
 * Whether `version` certainly precedes the write in `access`: it is the initial state, or the writer itself read it before
 * writing. Any other version may be a later write, which a reader is allowed to see.
 */
function isBefore(
  index: RegisterIndex,
  register: Register,
  version: Version,
  access: { readonly read?: Version; readonly written?: Scalar },
): boolean {
  if (index.isInitial(version)) return index.assumptions.initialState !== false
  if (index.assumptions.writesFollowReads === false || access.read === undefined) return false
  return version !== null && access.read === version && !register.repeated.has(version)
}
