/**
 * Sagas, TCC, commits and choreographies, as they are stored.
 */

import { CorruptDataError, LimitExceededError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { decisions } from '../../../../core/primitives/decision/decision.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import { watchedTransactions } from '../../../../features/transactions/find-transactions/progress.ts'
import { listTaggedKeys } from '../../../../features/transactions/host/tag-index.ts'
import { SagaInputStore } from '../../../../features/transactions/saga/inputs.ts'
import { type DecisionSource, withAttention } from '../decisions/attention.ts'
import { createDecisionLists } from '../decisions/lists.ts'
import { emptySource } from '../empty-source.ts'
import { gone } from '../results.ts'
import { parseTag } from '../search/tag-text.ts'
import { findStore, readEach } from '../stores.ts'
import type { WorkSource, WorkStatus } from '../types.ts'
import { labelValue } from '../values.ts'
import { applyToTransaction } from './actions.ts'
import { toDetail, toEntry, transactionFamilies } from './views.ts'

const statuses: readonly WorkStatus[] = [
  { status: 'parked', tone: 'bad', actions: ['retry'] },
  { status: 'running', tone: 'busy', actions: ['cancel'] },
  { status: 'rolled-back', tone: 'warn', actions: ['discard'] },
  { status: 'mixed', tone: 'warn', actions: ['discard'] },
  { status: 'committed', tone: 'good', actions: ['discard'] },
  { status: 'discarded', tone: 'idle', actions: [] },
]

const taggedMax = 500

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

function createSource(node: HoldfastNode, records: RecordStore): DecisionSource {
  const store = decisions(node.runtime, records)
  const lists = createDecisionLists(node, records, transactionFamilies)
  const inputs = new SagaInputStore(node.runtime, records)

  async function read(name: string, id: string): Promise<Decision<never, never> | undefined> {
    if (name.includes('/') || name.length > 100 || id.length > 200) return undefined
    const lookups = transactionFamilies.map(({ prefix }) =>
      store.find<never, never>(`${prefix}${name}/${id}`),
    )
    return (await Promise.all(lookups)).find((decision) => decision !== undefined)
  }

  /**
   * @param text the value of any tag, or `NAME=VALUE`.
   * @param needsAll throws if there are too many. That must not hide a transaction that has the text as its id.
   */
  async function findTagged(text: string, needsAll: boolean): Promise<Decision<never, never>[]> {
    const [name = '', value = text] = Object.entries(parseTag(text) ?? {})[0] ?? []
    const context = { runtime: node.runtime, records }
    const keys = await readEach([...new Set([text, value])], (item) =>
      listTaggedKeys(context, item, taggedMax + 1),
    )
    if (needsAll && keys.flat().length > taggedMax)
      throw new LimitExceededError(
        `over ${taggedMax} transactions have this tag; filter the list of their name by it`,
      )
    const found = await readEach(keys.flat(), (key) => store.find<never, never>(key))
    return found
      .filter((decision) => decision !== undefined)
      .filter((decision) => {
        const tags = toEntry(decision).tags ?? {}
        return tags[name] === value || Object.values(tags).includes(text)
      })
  }

  return {
    statuses,
    subject: 'a transaction',
    actions: ['retry', 'cancel', 'skip', 'roll-back', 'force', 'discard'],
    names: () => lists.names(statuses),
    async list(name, query) {
      const { found, ...page } = await lists.list(name, query)
      return { ...page, entries: found.map(toEntry) }
    },
    async find(text) {
      const byId = await lists.find(text)
      const found = [...byId, ...(await findTagged(text, byId.length === 0))]
      return [...new Map(found.map((decision) => [decision.key, toEntry(decision)])).values()]
    },
    async show(name, id) {
      const decision = await read(name, id)
      if (decision === undefined) return undefined
      const { key, state } = decision
      const loading = state === null ? undefined : inputs.load(key, state)
      // A missing input must not hide the transaction that it has stopped.
      const input = await loading?.catch((error: unknown) => {
        if (error instanceof CorruptDataError) return error
        throw error
      })
      const values =
        input instanceof CorruptDataError
          ? [{ label: 'Input', value: { hidden: input.message } }]
          : labelValue('Input', () => input)
      return { ...toDetail(decision), values }
    },
    async apply(name, selected, action, { reason, step }) {
      const decision = await read(name, selected.id)
      if (decision === undefined) return gone
      return applyToTransaction(node, records, { action, selected, decision, reason, step })
    },
  }
}
