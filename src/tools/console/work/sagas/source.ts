/**
 * Sagas, TCC, commits and choreographies, as they are stored.
 */

import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { decisions, retainMsDefault } from '../../../../core/primitives/decision/decision.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import { commitOperator } from '../../../../features/transactions/coordinator/operator.ts'
import { discardTransaction } from '../../../../features/transactions/find-transactions/discard.ts'
import { watchedTransactions } from '../../../../features/transactions/find-transactions/progress.ts'
import { runOperatorAction } from '../../../../features/transactions/find-transactions/stored-transactions.ts'
import { isCancellable } from '../../../../features/transactions/saga/definition-registry.ts'
import { createInputStore } from '../../../../features/transactions/saga/inputs.ts'
import { getNodeSagas } from '../../../../features/transactions/saga/node-sagas.ts'
import { sagaPrefix } from '../../../../features/transactions/saga/view.ts'
import { applyEach, applyInBatches } from '../batches.ts'
import { withAttention } from '../decisions/attention.ts'
import { createDecisionLists } from '../decisions/lists.ts'
import { emptySource } from '../empty-source.ts'
import { findStore } from '../stores.ts'
import type { WorkAction, WorkSource, WorkStatus, WorkTarget } from '../types.ts'
import { toDetail, toEntry, transactionFamilies } from './views.ts'

const statuses: readonly WorkStatus[] = [
  { status: 'parked', tone: 'bad', actions: ['retry'] },
  { status: 'running', tone: 'busy', actions: ['cancel'] },
  { status: 'rolled-back', tone: 'warn', actions: ['discard'] },
  { status: 'mixed', tone: 'warn', actions: ['discard'] },
  { status: 'committed', tone: 'good', actions: ['discard'] },
  { status: 'discarded', tone: 'idle', actions: [] },
]

const cancelReason = 'cancelled by an operator'

export async function openSagaSource(node: HoldfastNode): Promise<WorkSource> {
  const records = await findStore(node, 'records')
  if (records === undefined) return emptySource(statuses)
  return withAttention(createSource(node, records), {
    node,
    records,
    families: watchedTransactions,
    toEntry,
  })
}

function createSource(node: HoldfastNode, records: RecordStore): WorkSource {
  const store = decisions(node.runtime, records)
  const lists = createDecisionLists(node, records, transactionFamilies)
  const inputs = createInputStore(node.runtime, records, retainMsDefault)

  async function read(name: string, id: string): Promise<Decision<never, never> | undefined> {
    if (name.includes('/') || name.length > 100 || id.length > 200) return undefined
    const lookups = transactionFamilies.map(({ prefix }) =>
      store.find<never, never>(`${prefix}${name}/${id}`),
    )
    return (await Promise.all(lookups)).find((decision) => decision !== undefined)
  }

  async function apply(
    name: string,
    id: string,
    action: WorkAction,
    { reason, step }: WorkTarget,
  ): Promise<boolean> {
    const decision = await read(name, id)
    // Also keeps `cancel` from storing a tombstone for an id that was never used.
    if (decision === undefined || !toDetail(decision).actions.includes(action)) return false
    if (action === 'discard')
      return discardTransaction({ runtime: node.runtime, records }, decision.key)
    if (action !== 'cancel') {
      const operation = action === 'roll-back' ? 'rollBack' : (action as 'retry' | 'skip' | 'force')
      return runOperatorAction(node, {
        action: operation,
        name,
        id,
        reason,
        step: step ?? Object(decision.state).parked?.step,
      })
    }
    if (!decision.key.startsWith(sagaPrefix))
      return commitOperator(node, name).cancel(id, cancelReason)
    const engine = await getNodeSagas(node).engine()
    const result = await engine.cancel(name, id, cancelReason, (state) =>
      isCancellable(undefined, state),
    )
    return result === 'asked'
  }

  const source: WorkSource = {
    statuses,
    names: () => lists.names(statuses),
    async list(name, query) {
      const { found, next } = await lists.list(name, query)
      return { entries: found.map(toEntry), next }
    },
    find: async (id) => (await lists.find(id)).map(toEntry),
    async show(name, id) {
      const decision = await read(name, id)
      if (decision === undefined) return undefined
      const input =
        decision.state === null ? undefined : await inputs.load(decision.key, decision.state)
      return {
        ...toDetail(decision),
        values: input === undefined ? [] : [{ label: 'Input', value: { json: input } }],
      }
    },
    async act(name, action, target) {
      requireOneOf('action on a transaction', action, [
        'retry',
        'cancel',
        'skip',
        'roll-back',
        'force',
        'discard',
      ])
      return applyInBatches(target, {
        list: (query) => source.list(name, query),
        apply: (ids) => applyEach(ids, (id) => apply(name, id, action, target)),
      })
    },
  }
  return source
}
