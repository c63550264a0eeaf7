/**
 * Outgoing webhooks, as they are stored. The path of a URL is often the receiver's secret, so only operators see it.
 */
import type { WebhookState } from '../../../messaging/webhook/schedule.ts'
import { type WebhookEnd, webhookListing } from '../../../messaging/webhook/worker.ts'
import { requireOneOf } from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { RecordStore } from '../../../ports/record-store.ts'
import { decisionSpace } from '../../../primitives/decision/conditional-write.ts'
import { decisions } from '../../../primitives/decision/decision.ts'
import { redriveRequest } from '../../../primitives/decision/parked-decisions.ts'
import type { Decision } from '../../../primitives/decision/types.ts'
import { applyEach, inBatches } from '../batches.ts'
import type { WorkAction, WorkDetail, WorkEntry, WorkSource, WorkStatus } from '../contract.ts'
import { nameAndId } from '../decisions/entries.ts'
import { decisionLists } from '../decisions/lists.ts'
import { readable } from '../decisions/scan.ts'
import { emptySource } from '../empty-source.ts'
import { storeOf } from '../stores.ts'
import { shownValueOf } from '../values.ts'

type Stored = Decision<WebhookState, WebhookEnd>

const prefix = 'webhook/'
const statuses: readonly WorkStatus[] = [
  { status: 'given-up', tone: 'bad', actions: ['retry', 'discard'] },
  { status: 'waiting', tone: 'busy', actions: ['run-now'] },
  { status: 'delivered', tone: 'good', actions: [] },
]

function entryOf(stored: Stored): WorkEntry {
  const { to, attempts, reason, history, answer } = stored.state
  const { status, atMs } = webhookListing(stored)
  const last =
    history?.at(-1)?.error ?? (answer === undefined ? undefined : `the receiver answered ${answer}`)
  const error = status === 'delivered' ? undefined : (reason ?? last)
  return {
    kind: 'webhook',
    ...nameAndId(stored.key),
    status,
    atMs,
    attempts,
    summary: `to ${new URL(to).host}`,
    error,
  }
}

function actionsOf({ status, state, owner, requests }: Stored): readonly WorkAction[] {
  if (status !== 'open') return state.reason === undefined ? [] : ['discard']
  if (owner !== undefined || requests.length > 0) return []
  return state.reason === undefined ? ['run-now'] : ['retry', 'discard']
}

function detailOf(stored: Stored): WorkDetail {
  const { to, body, sinceMs, answer, attempts, reason, traceparent, history = [] } = stored.state
  const canRetry = stored.status === 'open'
  return {
    ...entryOf(stored),
    actions: actionsOf(stored),
    facts: [
      { label: 'Receiver', text: new URL(to).host },
      { label: 'Sent or last retried', atMs: sinceMs },
      { label: 'Attempts', text: String(attempts) },
      ...(answer === undefined ? [] : [{ label: 'Last HTTP status', text: String(answer) }]),
      ...(traceparent === undefined
        ? []
        : [{ label: 'Trace', traceId: traceparent.split('-')[1] }]),
    ],
    values: [
      { label: 'URL', value: { json: to } },
      { label: 'Body', value: shownValueOf(() => JSON.parse(body)) },
    ],
    attemptList: history.map(({ attempt, atMs, error }) => ({
      attempt,
      endedAtMs: atMs,
      error,
      status: error === undefined ? 'completed' : 'failed',
    })),
    notes: [
      ...(reason === undefined
        ? []
        : [
            `Given up: ${reason}. ${canRetry ? 'It can be retried for 30 days.' : 'Its 30 days for a retry are over.'}`,
          ]),
      ...(stored.requests.length > 0
        ? ['A retry is requested. A process that defines this webhook will send it.']
        : []),
    ],
  }
}

export async function webhookSource(node: HoldfastNode): Promise<WorkSource> {
  const records = await storeOf(node, 'records')
  return records === undefined ? emptySource(statuses) : sourceOver(node, records)
}

function sourceOver(node: HoldfastNode, records: RecordStore): WorkSource {
  const stored = decisions(node.runtime, records)
  const lists = decisionLists(node, records, [{ prefix, listingOf: webhookListing }])
  const keyOf = (name: string, id: string): string | undefined =>
    name.includes('/') || name.length > 100 || id.length > 200
      ? undefined
      : `${prefix}${name}/${id}`

  async function apply(key: string | undefined, action: WorkAction): Promise<boolean> {
    const record = key === undefined ? undefined : await records.get(decisionSpace, key)
    const found = record && readable(record)
    if (record === undefined || found === undefined || !actionsOf(found).includes(action))
      return false
    if (action === 'discard') {
      const deletion = {
        space: decisionSpace,
        key: record.key,
        expected: record.version,
        expiresInMs: 0,
      }
      return (await records.put(deletion)) !== undefined
    }
    // Any request makes it due. Only a redrive also restarts its time limit.
    const id = action === 'retry' ? redriveRequest : action
    return (await stored.request(record.key, { id, body: null })) === 'stored'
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
      const key = keyOf(name, id)
      const found = key === undefined ? undefined : await stored.find<WebhookState, WebhookEnd>(key)
      return found && detailOf(found)
    },
    async act(name, action, target) {
      requireOneOf('action on a webhook', action, ['retry', 'discard', 'run-now'])
      return inBatches(target, {
        list: (query) => source.list(name, query),
        apply: (ids) => applyEach(ids, (id) => apply(keyOf(name, id), action)),
      })
    },
  }
  return source
}
