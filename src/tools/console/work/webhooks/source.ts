/**
 * Outgoing webhooks, as they are stored. The path of a URL is often the receiver's secret, so only operators see it.
 */

import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { decisionSpace } from '../../../../core/primitives/decision/conditional-write.ts'
import { decisions } from '../../../../core/primitives/decision/decision.ts'
import { redriveRequest } from '../../../../core/primitives/decision/parked-decisions.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import { discardEndedWebhook } from '../../../../features/messaging/webhook/discard.ts'
import type { WebhookState } from '../../../../features/messaging/webhook/schedule.ts'
import { watchedWebhooks } from '../../../../features/messaging/webhook/watched.ts'
import { type WebhookEnd, webhookListing } from '../../../../features/messaging/webhook/worker.ts'
import { type DecisionSource, withAttention } from '../decisions/attention.ts'
import { parseKey } from '../decisions/entries.ts'
import { createDecisionLists } from '../decisions/lists.ts'
import { tryParseDecision } from '../decisions/scan.ts'
import { emptySource } from '../empty-source.ts'
import {
  applied,
  changed,
  gone,
  isAsShown,
  notAllowed,
  requested,
  skipped,
  type Verdict,
} from '../results.ts'
import { findStore } from '../stores.ts'
import type {
  Selected,
  WorkAction,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkSource,
  WorkStatus,
} from '../types.ts'
import { toWorkValue } from '../values.ts'

type StoredWebhook = Decision<WebhookState, WebhookEnd>

const prefix = 'webhook/'
const statuses: readonly WorkStatus[] = [
  { status: 'given-up', tone: 'bad', actions: ['retry', 'discard'] },
  { status: 'waiting', tone: 'busy', actions: ['run-now'] },
  { status: 'delivered', tone: 'good', actions: ['discard'] },
  { status: 'discarded', tone: 'idle', actions: [] },
]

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
    revision: `${status}@${Math.floor(atMs)}`,
    flags: stored.requests.length > 0 ? ['retry-requested'] : [],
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
  const { to, body, isDiscarded, history = [] } = stored.state
  const values = [
    { label: 'URL', value: { json: to } },
    { label: 'Body', value: toWorkValue(() => JSON.parse(body)) },
  ]
  return {
    ...toEntry(stored),
    actions: allowedActions(stored),
    facts: listFacts(stored.state),
    values: isDiscarded ? [] : values,
    attemptList: history.map(({ attempt, atMs, error }) => ({
      attempt,
      endedAtMs: atMs,
      error,
      status: error === undefined ? 'completed' : 'failed',
    })),
    notes: listNotes(stored),
  }
}

function listFacts({ to, sinceMs, attempts, answer, traceparent }: WebhookState): WorkFact[] {
  const facts: WorkFact[] = [
    { label: 'Receiver', text: new URL(to).host },
    { label: 'Sent or last retried', atMs: sinceMs },
    { label: 'Attempts', text: String(attempts) },
  ]
  if (answer !== undefined) facts.push({ label: 'Last HTTP status', text: String(answer) })
  if (traceparent !== undefined) facts.push({ label: 'Trace', traceId: traceparent.split('-')[1] })
  return facts
}

function listNotes({ status, state, requests }: StoredWebhook): string[] {
  const notes: string[] = []
  if (state.reason !== undefined) {
    const retry =
      status === 'open' ? 'It can be retried for 30 days.' : 'Its 30 days for a retry are over.'
    notes.push(`Given up: ${state.reason}. ${retry}`)
  }
  if (requests.length > 0)
    notes.push('A retry is requested. A process that defines this webhook will send it.')
  return notes
}

export async function openWebhookSource(node: HoldfastNode): Promise<WorkSource> {
  const records = await findStore(node, 'records')
  if (records === undefined) return emptySource(statuses)
  return withAttention(createSource(node, records), {
    node,
    records,
    families: [watchedWebhooks],
    toEntry,
  })
}

function createSource(node: HoldfastNode, records: RecordStore): DecisionSource {
  const store = decisions(node.runtime, records)
  const lists = createDecisionLists(node, records, [{ prefix, listingOf: webhookListing }])
  const keyOf = (name: string, id: string): string | undefined =>
    name.includes('/') || name.length > 100 || id.length > 200
      ? undefined
      : `${prefix}${name}/${id}`

  async function apply(name: string, selected: Selected, action: WorkAction): Promise<Verdict> {
    const key = keyOf(name, selected.id)
    if (key === undefined) return gone
    const record = await records.get(decisionSpace, key)
    const webhook = record && tryParseDecision(record)
    if (record === undefined || webhook === undefined) return gone
    const entry = toEntry(webhook)
    if (!isAsShown(selected, entry)) return changed(entry.status)
    if (webhook.requests.length > 0) return skipped('an attempt was requested before')
    if (webhook.owner !== undefined) return skipped('it is being sent')
    if (!allowedActions(webhook).includes(action)) return notAllowed(entry.status)
    if (action === 'discard' && webhook.outcome === 'delivered') {
      const isDiscarded = await discardEndedWebhook({ runtime: node.runtime, records }, key)
      return isDiscarded ? applied : changed()
    }
    if (action === 'discard') {
      const deletion = { space: decisionSpace, key, expected: record.version, expiresInMs: 0 }
      const version = await records.put(deletion)
      return version === undefined ? changed() : applied
    }
    // Any request makes it due. Only a redrive also restarts its time limit.
    const request = { id: action === 'retry' ? redriveRequest : action, body: null }
    const result = await store.request(key, request, webhook.epoch)
    if (result !== 'stored') return changed()
    return requested('a process that defines it has yet to send it')
  }

  return {
    statuses,
    subject: 'a webhook',
    actions: ['retry', 'discard', 'run-now'],
    apply,
    names: () => lists.names(statuses),
    async list(name, query) {
      const { found, ...page } = await lists.list(name, query)
      return { ...page, entries: found.map(toEntry) }
    },
    find: async (id) => (await lists.find(id)).map(toEntry),
    async show(name, id) {
      const key = keyOf(name, id)
      if (key === undefined) return undefined
      const webhook = await store.find<WebhookState, WebhookEnd>(key)
      return webhook && toDetail(webhook)
    },
  }
}
