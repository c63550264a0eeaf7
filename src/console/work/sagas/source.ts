/**
 * Sagas, TCC, commits and choreographies, as they are stored.
 */
import { requireOneOf } from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { RecordStore } from '../../../ports/record-store.ts'
import { decisions, retainMsDefault } from '../../../primitives/decision/decision.ts'
import type { Decision } from '../../../primitives/decision/types.ts'
import { commitOperator } from '../../../transactions/coordinator/operator.ts'
import { runOperatorAction } from '../../../transactions/find-transactions/stored-transactions.ts'
import { createInputStore } from '../../../transactions/saga/inputs.ts'
import { getNodeSagas } from '../../../transactions/saga/node-sagas.ts'
import { sagaPrefix } from '../../../transactions/saga/view.ts'
import { applyEach, inBatches } from '../batches.ts'
import type { WorkAction, WorkSource, WorkStatus } from '../contract.ts'
import { decisionLists } from '../decisions/lists.ts'
import { emptySource } from '../empty-source.ts'
import { storeOf } from '../stores.ts'
import { detailOf, entryOf, transactionFamilies } from './views.ts'

const statuses: readonly WorkStatus[] = [
  { status: 'parked', tone: 'bad', actions: ['retry'] },
  { status: 'running', tone: 'busy', actions: ['cancel'] },
  { status: 'rolled-back', tone: 'warn', actions: [] },
  { status: 'mixed', tone: 'warn', actions: [] },
  { status: 'committed', tone: 'good', actions: [] },
]

const cancelReason = 'cancelled by an operator'

export async function sagaSource(node: HoldfastNode): Promise<WorkSource> {
  const records = await storeOf(node, 'records')
  return records === undefined ? emptySource(statuses) : sourceOver(node, records)
}

function sourceOver(node: HoldfastNode, records: RecordStore): WorkSource {
  const stored = decisions(node.runtime, records)
  const lists = decisionLists(node, records, transactionFamilies)
  const inputs = createInputStore(node.runtime, records, retainMsDefault)

  async function read(name: string, id: string): Promise<Decision<never, never> | undefined> {
    if (name.includes('/') || name.length > 100 || id.length > 200) return undefined
    const found = transactionFamilies.map(({ prefix }) =>
      stored.find<never, never>(`${prefix}${name}/${id}`),
    )
    return (await Promise.all(found)).find((one) => one !== undefined)
  }

  async function apply(
    name: string,
    id: string,
    action: WorkAction,
    reason: string | undefined,
  ): Promise<boolean> {
    const found = await read(name, id)
    // Also keeps `cancel` from storing a tombstone for an id that was never used.
    if (found === undefined || !detailOf(found).actions.includes(action)) return false
    if (action !== 'cancel') {
      const own = action === 'roll-back' ? 'rollBack' : (action as 'retry' | 'skip' | 'force')
      return runOperatorAction(node, {
        action: own,
        name,
        id,
        reason,
        step: Object(found.state).parked?.step,
      })
    }
    if (!found.key.startsWith(sagaPrefix))
      return commitOperator(node, name).cancel(id, cancelReason)
    return (await (await getNodeSagas(node).engine()).cancel(name, id, cancelReason)) === 'asked'
  }

  const source: WorkSource = {
    statuses,
    names: () => lists.names(statuses),
    async list(name, query) {
      const { found, next } = await lists.list(name, query)
      return { entries: found.map(entryOf), next }
    },
    find: async (id) => (await lists.find(id)).map(entryOf),
    async show(name, id) {
      const found = await read(name, id)
      if (found === undefined) return undefined
      const input = found.state === null ? undefined : await inputs.load(found.key, found.state)
      return {
        ...detailOf(found),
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
      ])
      return inBatches(target, {
        list: (query) => source.list(name, query),
        apply: (ids) => applyEach(ids, (id) => apply(name, id, action, target.reason)),
      })
    },
  }
  return source
}
