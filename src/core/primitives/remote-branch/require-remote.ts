/**
 * The operations of each protocol, and the check that a remote branch has a target for them.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { shownValue } from '../../options/arguments.ts'
import type { BranchOperation, BranchProtocol, RemoteBranch } from './types.ts'

/** The first phase comes first. */
export const branchOperations: Readonly<Record<BranchProtocol, readonly BranchOperation[]>> = {
  tcc: ['try', 'confirm', 'cancel'],
  saga: ['action', 'compensate'],
  xa: ['action', 'commit', 'rollback'],
  msg: ['action'],
}

export function isRemoteBranch(value: unknown): value is RemoteBranch {
  const { addressOf, send } = (value ?? {}) as Partial<RemoteBranch>
  return typeof addressOf === 'function' && typeof send === 'function'
}

/** @throws {InvalidArgumentError} it is no remote branch, or has no target for one of the operations. */
export function requireRemote(
  subject: string,
  value: unknown,
  protocol: BranchProtocol,
  operations: readonly BranchOperation[] = branchOperations[protocol],
): asserts value is RemoteBranch {
  if (!isRemoteBranch(value)) {
    // A URL may contain a secret.
    const shown = typeof value === 'string' ? 'a string' : shownValue(value)
    throw new InvalidArgumentError(`${subject} is ${shown}; expected remoteBranch(url)`)
  }
  for (const operation of operations) value.addressOf(protocol, operation)
}
