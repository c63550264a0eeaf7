/**
 * Finds the global transactions of one id as they are stored, whichever process runs them.
 */
import { requireNode, requireText } from '../../../core/options/arguments.ts'
import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { choreographyPrefix, toChoreographyView } from '../choreography/watchdog.ts'
import { commitPrefix, toCommitView } from '../coordinator/state.ts'
import { sagaPrefix, toDurableView } from '../saga/view.ts'

export type TransactionView = DurableView<End<unknown>>

const prefixes = [sagaPrefix, commitPrefix, choreographyPrefix]

/** The view that `find` of its kind gives. The console and the command line show the same one. */
export function toTransactionView(stored: Decision<never, never>): TransactionView {
  if (stored.key.startsWith(sagaPrefix)) return toDurableView(stored)
  return stored.key.startsWith(commitPrefix) ? toCommitView(stored) : toChoreographyView(stored)
}

/**
 * Returns every saga, TCC, commit and choreography that has this id, with its steps. It needs no definitions, and costs
 * two reads for each stored name.
 *
 * @example
 * for (const { name, status, reason } of await findTransactions(node, order.id)) console.log(name, status, reason)
 */
export async function findTransactions(
  node: HoldfastNode,
  id: string,
): Promise<readonly DurableView<End<unknown>>[]> {
  requireNode(node)
  requireText('id', id, 200)
  const stored = decisions(node.runtime, await node.port('records'))
  const views: DurableView<End<unknown>>[] = []
  for (const prefix of prefixes) {
    for (let after = prefix; ;) {
      const [next] = await stored.list({ prefix, after, limit: 1 })
      if (next === undefined) break
      const [, name] = next.key.split('/')
      const decision = await stored.find<never, never>(`${prefix}${name}/${id}`)
      if (decision !== undefined) views.push(toTransactionView(decision))
      after = `${prefix}${name}0` // the character after "/": behind all ids of this name
    }
  }
  return views
}
