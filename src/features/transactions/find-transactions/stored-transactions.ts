/**
 * The global transactions of a namespace as an operator sees them: listed and acted on as they are stored, without
 * their definitions.
 */

import { LimitExceededError } from '../../../core/errors/errors.ts'
import { requireObject, requireOneOf, requireText } from '../../../core/options/arguments.ts'
import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type {
  Attention,
  StepFailure,
} from '../../../core/primitives/decision/attention/attention.ts'
import { readOpenDecisions } from '../../../core/primitives/decision/attention/open-decisions.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { forceChoreography } from '../choreography/choreography.ts'
import { choreographyPrefix, toChoreographyView } from '../choreography/watchdog.ts'
import { commitOperator } from '../coordinator/operator.ts'
import { commitPrefix, toCommitView } from '../coordinator/state.ts'
import { getNodeSagas, storedSagas } from '../saga/node-sagas.ts'
import { sagaPrefix, toDurableView } from '../saga/view.ts'
import { retryAllParked } from '../steps/parking.ts'
import { requireName } from '../steps/transaction-options.ts'
import { progressOf, watchedTransactions } from './progress.ts'

export type TransactionView = DurableView<End<unknown>>

/** Where each kind is stored, and how it is shown. */
export const storedKinds: readonly {
  readonly prefix: string
  viewOf(stored: Decision<never, never>): TransactionView
}[] = [
  { prefix: sagaPrefix, viewOf: (stored) => toDurableView(stored) },
  { prefix: commitPrefix, viewOf: (stored) => toCommitView(stored) },
  { prefix: choreographyPrefix, viewOf: toChoreographyView },
]

const pageLength = 200

export interface ListedTransaction extends TransactionView {
  /** Set if it is running and needs an operator. */
  readonly attention?: Exclude<Attention, 'parked'>
  readonly failure?: StepFailure
}

/** These statuses are listed without reading the transactions that have ended. */
const isAttention = (status: string | undefined): status is Exclude<Attention, 'parked'> =>
  status === 'abandoned' || status === 'failing' || status === 'old'

function toListed(stored: Decision<never, never>, attention?: Attention): ListedTransaction {
  const kind = storedKinds.find(({ prefix }) => stored.key.startsWith(prefix))
  const view = (kind as (typeof storedKinds)[number]).viewOf(stored)
  if (view.status === 'ended') return view
  const { decision, failure } = progressOf(stored) ?? {}
  return {
    ...view,
    ...(decision && { decision }),
    ...(failure && { failure }),
    ...(view.status === 'running' && isAttention(attention) && { attention }),
  }
}

export interface TransactionList {
  /** Ordered by kind. Within one, a status that needs attention is ordered by due time, and any other by name and id. */
  readonly found: AsyncIterable<ListedTransaction>
  /** Not all unfinished transactions could be checked for `attention`. */
  readonly isPartial: boolean
}

/** Lists all retained transactions, or those of one name or status. */
export async function listStoredTransactions(
  node: HoldfastNode,
  { name, status }: { readonly name?: string | undefined; readonly status?: string | undefined },
): Promise<TransactionList> {
  const stored = await storedSagas(node)
  const suffix = name === undefined ? '' : `${name}/`
  const nowMs = node.runtime.clock.wallMs()
  const reading = await readOpenDecisions(await node.port('records'), watchedTransactions, nowMs)
  const attentions = new Map(reading.open.map((item) => [item.stored.key, item.attention]))

  async function* flagged(): AsyncGenerator<ListedTransaction> {
    for (const item of reading.open)
      if (item.attention === status && item.name === (name ?? item.name))
        yield toListed(item.stored, item.attention)
  }

  async function* scanned(): AsyncGenerator<ListedTransaction> {
    for (const kind of storedKinds) {
      const prefix = kind.prefix + suffix
      for (let after: string | undefined = prefix; after !== undefined; ) {
        const page: readonly Decision<never, never>[] = await stored.list({
          prefix,
          after,
          limit: pageLength,
        })
        const views = page.map((decision) => toListed(decision, attentions.get(decision.key)))
        yield* views.filter((view) => view.status === (status ?? view.status))
        after = page.at(-1)?.key
      }
    }
  }

  const isPartial = reading.isPartial && status !== 'parked' && status !== 'ended'
  return { found: isAttention(status) ? flagged() : scanned(), isPartial }
}

/** Returns the input, or only its length for a large saga input that is stored separately. An unknown transaction has neither. */
export async function readStoredInput(
  node: HoldfastNode,
  { name, id }: Pick<OperatorRequest, 'name' | 'id'>,
): Promise<{ readonly input?: unknown; readonly inputLength?: number }> {
  requireText('name', name, 100)
  requireText('id', id, 200)
  const stored = await storedSagas(node)
  for (const kind of storedKinds) {
    const key = `${kind.prefix}${name}/${id}`
    const decision = await stored.find(key)
    if (decision === undefined) continue
    const { input, inputLength } = Object(decision.state)
    return { input, inputLength }
  }
  return {}
}

/** Retries all parked sagas and commits, or those of one name. @returns how many there were. */
export async function retryStoredTransactions(node: HoldfastNode, name?: string): Promise<number> {
  if (name !== undefined) requireName('name', name)
  const stored = decisions(node.runtime, await node.port('records'))
  const suffix = name === undefined ? '' : `${name}/`
  return (
    (await retryAllParked(stored, sagaPrefix + suffix)) +
    (await retryAllParked(stored, commitPrefix + suffix))
  )
}

export interface OperatorRequest {
  readonly action: 'retry' | 'skip' | 'rollBack' | 'force'
  readonly name: string
  readonly id: string
  /** For `skip`: only if it is parked at this one. */
  readonly step?: string | undefined
  /** For `force`, and for `rollBack`, which only sagas have. */
  readonly reason?: string | undefined
}

/** @returns `false`: nothing of this name and id is parked (at that step). */
export async function runOperatorAction(
  node: HoldfastNode,
  request: OperatorRequest,
): Promise<boolean> {
  requireObject('request', request)
  const { action, name, id, step, reason = '' } = request
  requireOneOf('action', action, ['retry', 'skip', 'rollBack', 'force'])
  requireText('name', name, 100)
  const detail = (action === 'force' || action === 'rollBack' ? reason : step) as string
  if (action !== 'rollBack' && (await commitOperator(node, name)[action](id, detail))) return true
  if (action === 'force' && (await forceChoreography(node, name, id, reason))) return true
  const result = await (await getNodeSagas(node).engine())[action](name, id, detail)
  if (result === 'full')
    throw new LimitExceededError(
      `too many operator requests are pending for "${name}" with id "${id}"`,
    )
  return result === 'asked' || result === 'done'
}
