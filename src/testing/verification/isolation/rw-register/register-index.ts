/**
 * A register shows only its last value, so the order of its versions must be inferred, and each inference
 * rests on an assumption that can be switched off:
 *
 * - the initial state comes before every write;
 * - a transaction that reads a version and then writes the register made the next version after it
 *   (writes follow reads). A history in which this fails has a cycle of information flow, so from read
 *   committed on the assumption costs nothing; only of read uncommitted it proves nothing;
 * - a value is written once, so that a read names its writer;
 * - linearizable keys: each register alone respects real time. False for many correct databases.
 */
import type { Budget } from '../budget.ts'
import type { RegisterTransaction, Scalar } from '../transaction.ts'

export interface RegisterAssumptions {
  /** What a register holds before any write, besides `null`. */
  readonly initialValue?: Scalar | undefined
  /** Default true: unwritten registers come before all writes. */
  readonly initialState?: boolean | undefined
  /** Default true. */
  readonly writesFollowReads?: boolean | undefined
  /**
   * If true (the default), a value written twice to one register makes every level that is not violated `unknown`. If false,
   * such values are ignored, and the rest decides the verdict.
   */
  readonly uniqueWrites?: boolean | undefined
  /** Default false. */
  readonly linearizableKeys?: boolean | undefined
}

export type Version = Scalar | null

/** A version that came before another, and how that is known. */
export interface Predecessor {
  readonly version: Version
  readonly because: 'writes follow reads' | 'linearizable keys'
}

export interface Register {
  readonly key: Scalar
  /** The transaction whose final write was each value. Values with several writers are omitted. */
  readonly writers: Map<Scalar, number>
  /** Who wrote each value and then wrote over it. */
  readonly intermediate: Map<Scalar, number>
  /** The first transaction that wrote each value, whatever its outcome. */
  readonly attempts: Map<Scalar, number>
  /** Values written by more than one transaction. */
  readonly repeated: Set<Scalar>
  /** Committed transactions that read a version before they wrote the register themselves. */
  readonly readers: Map<Version, number[]>
  /** Versions known to come right before a version; the initial state is not listed. */
  readonly before: Map<Version, Predecessor[]>
}

export interface RegisterIndex {
  readonly registers: ReadonlyMap<Scalar, Register>
  readonly assumptions: RegisterAssumptions
  isInitial(version: Version): boolean
  /** Describes a value that was written twice, if there is one. */
  readonly repeated: string | undefined
}

/** A transaction's first read and last write of one register. */
export interface ExternalAccess {
  /** Absent unless the transaction read the register before writing it. */
  readonly read?: Version
  readonly written?: Scalar
}

export function externals({ steps }: RegisterTransaction): ReadonlyMap<Scalar, ExternalAccess> {
  const seen = new Map<Scalar, ExternalAccess>()
  for (const step of steps) {
    const existing = seen.get(step.key)
    if (step.kind === 'write') seen.set(step.key, { ...existing, written: step.value })
    else if (existing === undefined) seen.set(step.key, { read: step.value })
  }
  return seen
}

export function buildRegisterIndex(
  history: readonly RegisterTransaction[],
  assumptions: RegisterAssumptions,
  budget: Budget,
): RegisterIndex {
  const registers = new Map<Scalar, Register>()
  const isInitial = (version: Version): boolean =>
    version === null || version === assumptions.initialValue
  const getRegister = (key: Scalar): Register => {
    const existing = registers.get(key)
    if (existing !== undefined) return existing
    const created: Register = {
      key,
      writers: new Map(),
      intermediate: new Map(),
      attempts: new Map(),
      repeated: new Set(),
      readers: new Map(),
      before: new Map(),
    }
    registers.set(key, created)
    return created
  }
  for (const [txn, transaction] of history.entries()) {
    budget.spend(transaction.steps.length)
    indexWrites(txn, transaction, getRegister)
    for (const [key, { read, written }] of externals(transaction)) {
      const register = getRegister(key)
      if (written !== undefined && transaction.status !== 'aborted') {
        register.writers.set(written, txn)
        register.intermediate.delete(written)
      }
      if (read === undefined || transaction.status !== 'committed') continue
      const version = isInitial(read) ? null : read
      const readers = register.readers.get(version) ?? []
      register.readers.set(version, readers)
      readers.push(txn)
    }
  }
  let repeated: string | undefined
  for (const register of registers.values()) {
    if (assumptions.initialValue !== undefined) register.writers.delete(assumptions.initialValue)
    for (const value of register.repeated) {
      register.writers.delete(value)
      register.intermediate.delete(value)
      repeated ??= `${String(value)} was written to ${String(register.key)} by two transactions`
    }
  }
  return { registers, assumptions, isInitial, repeated }
}

function indexWrites(
  txn: number,
  { steps }: RegisterTransaction,
  getRegister: (key: Scalar) => Register,
): void {
  for (const step of steps) {
    const register = getRegister(step.key)
    if (step.kind !== 'write') continue
    const other = register.attempts.get(step.value)
    if (other === undefined) register.attempts.set(step.value, txn)
    else if (other !== txn) register.repeated.add(step.value)
    register.intermediate.set(step.value, txn)
  }
}
