/**
 * The outcome of a transaction that etcd answers with "database space exceeded". Usually it was refused, but etcd applies a
 * transaction that crosses the quota while it is being committed, and gives the same error (`quotaApplierV3`).
 */
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { NoSpaceError } from './errors.ts'
import type { KeyRange, Operation, Transaction, TransactionAnswer } from './transaction.ts'

const flattenOperations = (operation: Operation): readonly Operation[] =>
  'success' in operation
    ? [...operation.success, ...(operation.failure ?? [])].flatMap(flattenOperations)
    : [operation]

export const isReadOnly = (transaction: Transaction): boolean =>
  flattenOperations(transaction).every((operation) => 'get' in operation)

/**
 * @param before a revision from before the transaction was sent.
 * @returns the refusal if none of its keys was written since then, else an unknown outcome.
 */
export async function failureAtQuota(
  refusal: NoSpaceError,
  transaction: Transaction,
  before: bigint,
  get: (keys: KeyRange) => Promise<TransactionAnswer>,
): Promise<Error> {
  const operations = flattenOperations(transaction)
  const keys = new Set(
    operations.flatMap((operation) => ('put' in operation ? [operation.put] : [])),
  )
  const deletes = operations.some((operation) => 'delete' in operation)
  const reads = await Promise.allSettled([...keys].map((key) => get({ key })))
  const isUntouched = reads.every((read) => {
    if (read.status === 'rejected') return false
    const { revision, answers } = read.value
    return (deletes ? revision : (answers[0]?.found[0]?.modified ?? 0n)) <= before
  })
  if (isUntouched) return refusal
  const message = `${refusal.message}. This write may have been applied`
  return new OutcomeUnknownError(message, { cause: refusal })
}
