/**
 * Outgoing webhooks, as they are stored. The path of a URL is often the receiver's secret, so only operators see it.
 */

import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import type { WatchedFamily } from '../../../../core/primitives/decision/attention/attention.ts'
import { decisionSpace } from '../../../../core/primitives/decision/conditional-write.ts'
import { decisions } from '../../../../core/primitives/decision/decision.ts'
import { redriveRequest } from '../../../../core/primitives/decision/parked-decisions.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import { discardEndedWebhook } from '../../../../features/messaging/webhook/discard.ts'
import type { WebhookState } from '../../../../features/messaging/webhook/schedule.ts'
import { type WebhookEnd, webhookListing } from '../../../../features/messaging/webhook/worker.ts'
import { applyEach, applyInBatches } from '../batches.ts'
import { withAttention } from '../decisions/attention.ts'
import { parseKey } from '../decisions/entries.ts'
import { createDecisionLists } from '../decisions/lists.ts'
import { tryParseDecision } from '../decisions/scan.ts'
import { emptySource } from '../empty-source.ts'
import { findStore } from '../stores.ts'
import type { WorkAction, WorkDetail, WorkEntry, WorkSource, WorkStatus } from '../types.ts'
import { toWorkValue } from '../values.ts'

type StoredWebhook = Decision<WebhookState, WebhookEnd>

const prefix = 'webhook/'
const statuses: readonly WorkStatus[] = [
  { status: 'given-up', tone: 'bad', actions: ['retry', 'discard'] },
  { status: 'waiting', tone: 'busy', actions: ['run-now'] },
  { status: 'delivered', tone: 'good', actions: ['discard'] },
  { status: 'discarded', tone: 'idle', actions: [] },
]

const watched: WatchedFamily = {
  prefix,
  isPatient: true,
  progressOf: ({ state: { reason, history, sinceMs } }: StoredWebhook) => ({
    isParked: reason !== undefined,
    activeAtMs: Math.max(sinceMs, history?.at(-1)?.atMs ?? 0),
  }),
}

function toEntry(stored: StoredWebhook): WorkEntry {
  const { to, attempts, reason, history, answer: response } = stored.state
  const { status, atMs } = webhookListing(stored)
  const last =
    history?.at(-1)?.error ??
    (response === undefined ? undefined : `the receiver answered ${response}`)
  const error = status === 'delivered' || status === 'discarded' ? undefined : (reason ?? last)
  return {
    kind: 'webhook',
    ...parseKey(stored.key),
    status,
    atMs,
    attempts,
    summary: `to ${new URL(to).host}`,
    error,
  }
}

function allowedActions({ status, state, owner, requests }: StoredWebhook): readonly WorkAction[] {
  if (status !== 'open') return state.isDiscarded ? [] : ['discard']
  if (owner !== undefined || requests.length > 0) return []
  return state.reason === undefined ? ['run-now'] : ['retry', 'discard']
}

function toDetail(stored: StoredWebhook): WorkDetail {
  const {
    to,
    body,
    sinceMs,
    answer: response,
    attempts,
    reason,
    traceparent,
    history = [],
  } = stored.state
  const canRetry = stored.status === 'open'
  const values = [
    { label: 'URL', value: { json: to } },
    { label: 'Body', value: toWorkValue(() => JSON.parse(body)) },
  ]
  return {
    ...toEntry(stored),
    actions: allowedActions(stored),
    facts: [
      { label: 'Receiver', text: new URL(to).host },
      { label: 'Sent or last retried', atMs: sinceMs },
      { label: 'Attempts', text: String(attempts) },
      ...(response === undefined ? [] : [{ label: 'Last HTTP status', text: String(response) }]),
      ...(traceparent === undefined
        ? []
        : [{ label: 'Trace', traceId: traceparent.split('-')[1] }]),
    ],
    values: stored.state.isDiscarded ? [] : values,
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

export async function openWebhookSource(node: HoldfastNode): Promise<WorkSource> {
  const records = await findStore(node, 'records')
  if (records === undefined) return emptySource(statuses)
  return withAttention(createSource(node, records), { node, records, families: [watched], toEntry })
}

function createSource(node: HoldfastNode, records: RecordStore): WorkSource {
  const store = decisions(node.runtime, records)
  const lists = createDecisionLists(node, records, [{ prefix, listingOf: webhookListing }])
  const keyOf = (name: string, id: string): string | undefined =>
    name.includes('/') || name.length > 100 || id.length > 200
      ? undefined
      : `${prefix}${name}/${id}`

  async function apply(key: string | undefined, action: WorkAction): Promise<boolean> {
    const record = key === undefined ? undefined : await records.get(decisionSpace, key)
    const webhook = record && tryParseDecision(record)
    if (record === undefined || webhook === undefined || !allowedActions(webhook).includes(action))
      return false
    if (action === 'discard' && webhook.outcome === 'delivered')
      return discardEndedWebhook({ runtime: node.runtime, records }, record.key)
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
    return (await store.request(record.key, { id, body: null })) === 'stored'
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
      const key = keyOf(name, id)
      const webhook =
        key === undefined ? undefined : await store.find<WebhookState, WebhookEnd>(key)
      return webhook && toDetail(webhook)
    },
    async act(name, action, target) {
      requireOneOf('action on a webhook', action, ['retry', 'discard', 'run-now'])
      return applyInBatches(target, {
        list: (query) => source.list(name, query),
        apply: (ids) => applyEach(ids, (id) => apply(keyOf(name, id), action)),
      })
    },
  }
  return source
}
