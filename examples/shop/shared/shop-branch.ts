/**
 * A service's part of a saga or TCC, for an RPC procedure. `branch` makes each phase take effect once, although calls arrive
 * late, twice or out of order.
 */
import type { HoldfastNode } from 'holdfast'
import type { SqlDatabase } from 'holdfast/ports'
import type { SqlStatement } from 'holdfast/runtime'
import {
  type BranchCall,
  type BranchResponse,
  branch,
  type ParticipantOptions,
} from 'holdfast/transactions'
import type { ZodType } from 'zod'

type Phase<Input> = (input: Input, context: { readonly id: string }) => readonly SqlStatement[]

export interface ShopBranchOptions<Input>
  extends Omit<ParticipantOptions, 'database'>,
    Partial<Record<'run' | 'compensate' | 'try' | 'confirm' | 'cancel', Phase<Input>>> {
  readonly database: SqlDatabase
  readonly input: ZodType<Input, Input>
  /** What the customer is told if a statement of the first phase does not change the rows that it expects. */
  readonly reason: string
}

export type BranchMethod<Input> = (call: BranchCall<Input>) => Promise<BranchResponse>

export function shopBranch<Input>(
  node: HoldfastNode,
  name: string,
  { reason, ...options }: ShopBranchOptions<Input>,
): BranchMethod<Input> {
  const { rpc } = branch(node, name, options)
  return async (call) => {
    const response = await rpc(call)
    const isFirstPhase = call.operation === 'action' || call.operation === 'try'
    return isFirstPhase && response.status === 'refused' ? { ...response, reason } : response
  }
}
