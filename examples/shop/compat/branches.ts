/**
 * Calls of the transactions that release 0.4 began. Its services stored their markers under the id of the order or the step,
 * where a `branch` does not look. A new application needs nothing of this folder.
 */
import { type HoldfastNode, refuse } from 'holdfast'
import { type BranchCall, participant } from 'holdfast/transactions'
import type { BranchMethod, ShopBranchOptions } from '../shared/shop-branch.ts'

type Operation = 'action' | 'compensate' | 'confirm' | 'cancel'

const gid = 'release-0.4'

export const isLegacyCall = (call: BranchCall): boolean => call.gid === gid

/** @throws {Refusal} */
export async function callLegacy<Input>(
  method: BranchMethod<Input>,
  operation: Operation,
  id: string,
  input: Input,
): Promise<void> {
  const protocol = operation === 'confirm' || operation === 'cancel' ? 'tcc' : 'saga'
  const call = { protocol, operation, gid, branchId: '0', id, input, timeoutMs: 5_000 } as const
  const response = await method(call)
  if (response.status === 'refused') throw refuse(response.reason)
}

export function legacyBranch<Input>(
  node: HoldfastNode,
  name: string,
  options: Omit<ShopBranchOptions<Input>, 'reason'>,
): BranchMethod<Input> {
  const { database } = options
  const markers = participant(node, name)
  return async ({ operation, id, input }) => {
    const phase =
      options[operation === 'action' ? 'run' : (operation as Exclude<Operation, 'action'>)]
    const statements = phase?.(options.input.parse(input), { id }) ?? []
    if (operation === 'action') {
      const status = await markers.apply(database, id, statements)
      if (status !== 'applied') return { status: 'refused', reason: status }
    } else {
      await markers[operation === 'confirm' ? 'confirm' : 'undo'](database, id, statements)
    }
    return { status: 'done', result: undefined }
  }
}
