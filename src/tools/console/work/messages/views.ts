/**
 * Stored messages as entries and details.
 */

import { isEncrypted } from '../../../../core/ports/data/encryption.ts'
import type { ListedMessage, MessageState } from '../../../../core/ports/data/queue-admin.ts'
import type { DeadLetter } from '../../../../core/ports/queue-store.ts'
import { parseValue, splitTypes } from '../../../../core/values/json/text.ts'
import type {
  WorkAction,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkStatus,
  WorkValue,
} from '../types.ts'
import { toPlainJson } from '../values.ts'

/** A broker does not tell when a dead letter was published. */
export type MessageView = Omit<ListedMessage, 'publishedAtMs'> & { readonly publishedAtMs?: number }

export const statuses: readonly WorkStatus[] = [
  { status: 'waiting', tone: 'idle', actions: ['cancel'] },
  { status: 'in-flight', tone: 'busy', actions: [] },
  { status: 'delayed', tone: 'idle', actions: ['cancel'] },
  { status: 'blocked', tone: 'idle', actions: ['cancel'] },
  { status: 'dead', tone: 'bad', actions: ['retry', 'discard'] },
]

export const toMessageState = (status: string): MessageState =>
  status === 'waiting' ? 'ready' : (status as MessageState)

export const fromDeadLetter = (letter: DeadLetter): MessageView => ({ ...letter, state: 'dead' })

export function toEntry(name: string, view: MessageView): WorkEntry {
  const { message, state, attempts, publishedAtMs, diedAtMs, dueAtMs, reason } = view
  return {
    kind: 'message',
    name,
    id: message.id,
    attempts,
    dueAtMs,
    status: state === 'ready' ? 'waiting' : state,
    atMs: diedAtMs ?? publishedAtMs,
    error: reason?.split('\n')[0],
  }
}

function parseBody(body: string): WorkValue {
  if (isEncrypted(body)) return { hidden: 'It is encrypted with a secret that this process lacks.' }
  try {
    return { json: splitTypes(body).types ? toPlainJson(parseValue(body)) : JSON.parse(body) }
  } catch {
    return { json: body } // Another program wrote this body.
  }
}

const stateNotes: Partial<Record<MessageState, string>> = {
  blocked: 'It waits behind an earlier message of its key.',
}

/** @param others how many more messages have its id. */
export function toDetail(
  name: string,
  view: MessageView,
  others: number,
  canDiscard: boolean,
): WorkDetail {
  const entry = toEntry(name, view)
  const { message, state, attempts, publishedAtMs, diedAtMs, dueAtMs, reason } = view
  const { body, key, headers = {} } = message
  const facts: (WorkFact | false)[] = [
    publishedAtMs !== undefined && { label: 'Published', atMs: publishedAtMs },
    dueAtMs !== undefined && { label: 'Due', atMs: dueAtMs },
    diedAtMs !== undefined && { label: 'Dead since', atMs: diedAtMs },
    { label: 'Attempts', text: String(attempts) },
    headers.traceparent !== undefined && {
      label: 'Trace',
      traceId: headers.traceparent.split('-')[1],
    },
  ]
  const allowed = statuses.find(({ status }) => status === entry.status)?.actions ?? []
  const duplicatesNote = `The queue has ${others + 1} messages with this id. Retry and discard apply to all dead ones, and cancel to the oldest that waits.`
  return {
    ...entry,
    actions: allowed.filter((action: WorkAction) => canDiscard || action !== 'discard'),
    facts: facts.filter((fact) => fact !== false),
    values: [
      { label: 'Body', value: parseBody(body) },
      ...(key === undefined ? [] : [{ label: 'Key', value: { json: key } }]),
      ...(Object.keys(headers).length === 0
        ? []
        : [{ label: 'Headers', value: { json: headers } }]),
    ],
    attemptList:
      reason === undefined
        ? []
        : [
            {
              attempt: attempts || undefined,
              status: 'failed',
              endedAtMs: diedAtMs,
              error: entry.error,
              stack: reason,
            },
          ],
    notes: [stateNotes[state] ?? [], others > 0 ? duplicatesNote : []].flat(),
  }
}
