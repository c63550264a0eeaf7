/**
 * Stored messages as entries and details.
 */
import { isEncrypted } from '../../../ports/data/encryption.ts'
import type { ListedMessage, MessageState } from '../../../ports/data/queue-admin.ts'
import type { DeadLetter } from '../../../ports/queue-store.ts'
import type {
  WorkAction,
  WorkDetail,
  WorkEntry,
  WorkFact,
  WorkStatus,
  WorkValue,
} from '../contract.ts'

/** A broker does not tell when a dead letter was published. */
export type Shown = Omit<ListedMessage, 'publishedAtMs'> & { readonly publishedAtMs?: number }

export const statuses: readonly WorkStatus[] = [
  { status: 'waiting', tone: 'idle', actions: ['cancel'] },
  { status: 'in-flight', tone: 'busy', actions: [] },
  { status: 'delayed', tone: 'idle', actions: ['cancel'] },
  { status: 'blocked', tone: 'idle', actions: ['cancel'] },
  { status: 'dead', tone: 'bad', actions: ['retry', 'discard'] },
]

export const stateOf = (status: string): MessageState =>
  status === 'waiting' ? 'ready' : (status as MessageState)

export const shownOf = (letter: DeadLetter): Shown => ({ ...letter, state: 'dead' })

export function entryOf(name: string, shown: Shown): WorkEntry {
  const { message, state, attempts, publishedAtMs, diedAtMs, dueAtMs, reason } = shown
  return {
    ...{ kind: 'message', name, id: message.id, attempts, dueAtMs },
    status: state === 'ready' ? 'waiting' : state,
    atMs: diedAtMs ?? publishedAtMs,
    error: reason?.split('\n')[0],
  }
}

function bodyOf(body: string): WorkValue {
  if (isEncrypted(body)) return { hidden: 'It is encrypted with a secret that this process lacks.' }
  try {
    return { json: JSON.parse(body) }
  } catch {
    return { json: body } // Another program wrote this body.
  }
}

const stateNotes: Partial<Record<MessageState, string>> = {
  blocked: 'It waits behind an earlier message of its key.',
}

/** @param others how many more messages have its id. */
export function detailOf(
  name: string,
  shown: Shown,
  others: number,
  canDiscard: boolean,
): WorkDetail {
  const entry = entryOf(name, shown)
  const { message, state, attempts, publishedAtMs, diedAtMs, dueAtMs, reason } = shown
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
  const twins = `The queue has ${others + 1} messages with this id. Retry and discard apply to all dead ones, and cancel to the oldest that waits.`
  return {
    ...entry,
    actions: allowed.filter((action: WorkAction) => canDiscard || action !== 'discard'),
    facts: facts.filter((fact) => fact !== false),
    values: [
      { label: 'Body', value: bodyOf(body) },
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
    notes: [stateNotes[state] ?? [], others > 0 ? twins : []].flat(),
  }
}
