/**
 * Marks a transaction in which user code runs again for input that has had its effects, as `apply` does during a rebuild.
 * Features that join a transaction in order to send something do nothing in it.
 */
import { InvalidArgumentError } from '../../../errors/errors.ts'
import { processWide } from '../../modules/process-wide.ts'

const replays = processWide('transactions.replays', () => ({
  transactions: new WeakSet<object>(),
  /** Covers other names for the transaction, such as the connection on SQLite. */
  isInCall: false,
}))

export const isReplay = (tx: object): boolean => replays.isInCall || replays.transactions.has(tx)

/** Marks `tx` until `work` has returned, or until the promise that it returns has settled. */
export function runAsReplay(tx: object, work: () => unknown): unknown {
  const unmark = (): void => void replays.transactions.delete(tx)
  let result: unknown
  replays.transactions.add(tx)
  replays.isInCall = true
  try {
    result = work()
    return result instanceof Promise ? result.finally(unmark) : result
  } finally {
    replays.isInCall = false
    if (!(result instanceof Promise)) unmark()
  }
}

/** For a call whose first result cannot be given again. */
export function requireNoReplay(tx: object, subject: string): void {
  if (!isReplay(tx)) return
  throw new InvalidArgumentError(
    `${subject} was called during a rebuild, where its result would differ from the first time; expected no call if isRebuild is true`,
  )
}
