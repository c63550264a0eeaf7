/**
 * An operator's actions on one stored transaction. They need no definition. Most store a request for the process that has it.
 */
import { LimitExceededError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { decisions } from '../../../../core/primitives/decision/decision.ts'
import { decisionRunnerOf } from '../../../../core/primitives/decision/node-runner.ts'
import type { Decision, Decisions } from '../../../../core/primitives/decision/types.ts'
import { forceChoreography } from '../../../../features/transactions/choreography/choreography.ts'
import { commitOperator } from '../../../../features/transactions/coordinator/operator.ts'
import { commitPrefix } from '../../../../features/transactions/coordinator/state.ts'
import { discardTransaction } from '../../../../features/transactions/find-transactions/discard.ts'
import { isCancellable } from '../../../../features/transactions/saga/definition-changes.ts'
import { SagaOperator } from '../../../../features/transactions/saga/operator.ts'
import { sagaPrefix } from '../../../../features/transactions/saga/view.ts'
import {
  applied,
  changed,
  gone,
  isAsShown,
  notAllowed,
  requested,
  SkipError,
  skipped,
  type Verdict,
} from '../results.ts'
import type { Selected, WorkAction, WorkDetail, WorkTarget } from '../types.ts'
import { toDetail, toEntry } from './views.ts'

type StoredDecision = Decision<never, never>

export interface TransactionAction extends Pick<WorkTarget, 'reason' | 'step'> {
  readonly action: WorkAction
  readonly selected: Selected
  /** As it was just read. */
  readonly decision: StoredDecision
}

const cancelReason = 'cancelled by an operator'
const needsProcess = requested('a process that defines it has yet to carry it out')

export async function applyToTransaction(
  node: HoldfastNode,
  records: RecordStore,
  { action, selected, decision, reason = '', step }: TransactionAction,
): Promise<Verdict> {
  const detail = toDetail(decision)
  if (!isAsShown(selected, detail)) return changed(detail.status)
  if (!detail.actions.includes(action)) return explainRefusal(action, detail)
  if (action === 'skip' && (step ?? detail.parkedStep) !== detail.parkedStep)
    return skipped(`it is parked at ${detail.parkedStep}`)
  const { runtime } = node
  const { key } = decision
  if (action === 'discard')
    return (await discardTransaction({ runtime, records }, key)) ? applied : changed()
  const { name, id, parkedStep } = detail
  const log = pinRevision(decisions(runtime, records), selected)
  if (key.startsWith(commitPrefix)) {
    const operator = commitOperator(node, name, { log })
    if (action === 'cancel') return toVerdict(await operator.cancel(id, cancelReason))
    if (action === 'force') return toVerdict(await operator.force(id, reason))
    return toVerdict(await (action === 'skip' ? operator.skip(id, parkedStep) : operator.retry(id)))
  }
  if (!key.startsWith(sagaPrefix))
    return (await forceChoreography(node, name, id, reason)) ? applied : changed()
  const runner = await decisionRunnerOf(node).runner()
  const operator = new SagaOperator(node, log, runner)
  const commands: Partial<Record<WorkAction, () => ReturnType<typeof operator.retry>>> = {
    cancel: () =>
      operator.cancel(name, id, cancelReason, (state) => isCancellable(undefined, state)),
    retry: () => operator.retry(name, id),
    skip: () => operator.skip(name, id, parkedStep),
    'roll-back': () => operator.rollBack(name, id, reason),
    force: () => operator.force(name, id, reason),
  }
  const result = await commands[action]?.()
  if (result === 'full')
    throw new LimitExceededError(
      `too many operator requests are pending for "${name}" with id "${id}"`,
    )
  return result === 'done' ? applied : toVerdict(result === 'asked')
}

const toVerdict = (isStored: boolean): Verdict => (isStored ? needsProcess : changed())

function explainRefusal(action: WorkAction, { status }: Pick<WorkDetail, 'status'>): Verdict {
  if (status === 'running' && action === 'cancel')
    return skipped('it is past its pivot or its decision')
  if (status === 'parked' && action === 'roll-back') return skipped('it is not parked at its pivot')
  if (status === 'parked' && (action === 'retry' || action === 'skip'))
    return skipped(`its kind or its changed definition allows no ${action}`)
  return notAllowed(status)
}

/** Every read and conditional write throws `SkipError` unless the transaction is still as it was shown. */
function pinRevision(log: Decisions, selected: Selected): Decisions {
  function requireAsShown<Found extends Decision<unknown, unknown> | undefined>(
    found: Found,
  ): Found {
    // This also keeps a cancel from storing a tombstone for an id that has just expired.
    if (found === undefined) throw new SkipError(gone)
    const entry = toEntry(found as StoredDecision)
    if (!isAsShown(selected, entry)) throw new SkipError(changed(entry.status))
    return found
  }
  return {
    ...log,
    find: async <State, Outcome>(key: string) =>
      requireAsShown(await log.find<State, Outcome>(key)),
    request: (key, request, epoch, when = () => true) =>
      log.request(key, request, epoch, (found) => when(requireAsShown(found))),
    decide: (key, outcome, { when = () => true, ...options } = {}) =>
      log.decide(key, outcome, {
        ...options,
        when: (found) => when(requireAsShown(found) as never),
      }),
  }
}
