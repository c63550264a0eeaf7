/**
 * An ended saga, transaction or webhook is discarded: it keeps its id and outcome, which refuse a repeat, and loses its values.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { decisionSpace } from '../../../core/primitives/decision/conditional-write.ts'
import { retainMsDefault } from '../../../core/primitives/decision/decision.ts'
import {
  type DecisionDocument,
  decodeDocument,
} from '../../../core/primitives/decision/decision-document.ts'
import { updateDecision } from '../../../core/primitives/decision/update-decision.ts'
import { discardEndedWebhook } from '../../../features/messaging/webhook/discard.ts'
import { discardTransaction } from '../../../features/transactions/find-transactions/discard.ts'
import type { Item } from '../erasure.ts'
import { expiring, keptId, type Obstacle, unfinishedWork } from '../reasons.ts'
import type { Change, Match } from './record-rule.ts'

const transactions = ['saga', 'commit', 'choreography']
const halfMessages = ['half-message', 'checked-message']

/** A key is `KIND/NAME/ID`. */
export function describeDecision(_: string, key: string): Item {
  const [kind = '', name = '', ...id] = key.split('/')
  let feature = kind === 'commit' ? 'transaction' : kind
  if (halfMessages.includes(kind)) feature = 'transactional message'
  return { feature, name, id: id.join('/') }
}

export function treatDecision({ erasure, records, record }: Match): Change | Obstacle {
  const { key } = record
  const [kind = ''] = key.split('/')
  const context = { runtime: erasure.node.runtime, records }
  const document = decodeDocument(key, record.value)
  if (kind === 'webhook' && isGivenUp(document)) {
    const retention = { dueInMs: 'never', expiresInMs: retainMsDefault } as const
    return {
      async run() {
        await updateDecision(context, key, endIfGivenUp, retention)
        await discardEndedWebhook(context, key)
      },
    }
  }
  if (document.status !== 'settled') return unfinishedWork
  if (Object(document.state).isDiscarded || Object(document.outcome).isDiscarded) return keptId
  if (kind === 'webhook') return { run: () => discardEndedWebhook(context, key) }
  if (transactions.includes(kind)) return { run: () => discardTransaction(context, key) }
  // Its key is random, so only its outcome is ever looked up.
  if (halfMessages.includes(kind)) return { value: JSON.stringify({ ...document, state: null }) }
  return expiring
}

/** A webhook that waits for an operator, as a dead letter does. */
function isGivenUp({ status, state, owner, requests }: DecisionDocument): boolean {
  const isIdle = status === 'open' && owner === undefined && requests.length === 0
  return isIdle && Object(state).reason !== undefined
}

function endIfGivenUp(document: DecisionDocument | undefined): DecisionDocument | undefined {
  if (document === undefined || !isGivenUp(document)) return undefined
  return { ...document, status: 'settled', outcome: 'given-up' }
}

export async function treatSagaInput({
  erasure,
  records,
  record,
}: Match): Promise<Change | Obstacle> {
  // An input is stored before its saga begins.
  if ((await statusOf(records, record.key)) !== 'settled') return unfinishedWork
  return { run: () => discardTransaction({ runtime: erasure.node.runtime, records }, record.key) }
}

export async function statusOf(
  records: RecordStore,
  key: string,
): Promise<DecisionDocument['status'] | undefined> {
  const record = await records.get(decisionSpace, key)
  return record && decodeDocument(key, record.value).status
}
