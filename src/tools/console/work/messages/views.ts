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

/** The store gives such a letter the reason of the one that parked its key, although it has never been delivered. */
const isFollower = ({ state, attempts, message }: MessageView): boolean =>
  state === 'dead' && attempts === 0 && message.key !== undefined

export function toEntry(name: string, view: MessageView): WorkEntry {
  const { message, state, attempts, publishedAtMs, diedAtMs, dueAtMs, reason, position } = view
  const status = state === 'ready' ? 'waiting' : state
  const cause = isFollower(view)
    ? { summary: 'waits behind a dead letter of its key' }
    : { error: reason?.split('\n')[0] }
  return {
    kind: 'message',
    name,
    id: message.id,
    attempts,
    dueAtMs,
    status,
    revision: `${status}@${position === undefined ? publishedAtMs : BigInt(position)}`,
    atMs: diedAtMs ?? publishedAtMs,
    ...cause,
  }
}

/** The position in the revision of a dead letter. */
export function parsePosition(revision: string | undefined): bigint | undefined {
  const [, digits] = /^dead@(\d{1,20})$/.exec(revision ?? '') ?? []
  return digits === undefined ? undefined : BigInt(digits)
}

function parseBody(body: string): WorkValue {
  if (isEncrypted(body)) return { hidden: 'It is encrypted with a secret that this process lacks.' }
  try {
    return { json: splitTypes(body).types ? toPlainJson(parseValue(body)) : JSON.parse(body) }
  } catch {
    return { json: body } // Another program wrote this body.
  }
}

const blockedNote = 'It waits behind an earlier message of its key.'
const followerNote =
  'It has not failed. It waits behind a dead letter of its key, and goes on when that one is retried or discarded.'

/** @param others how many more messages have its id. */
export function toDetail(
  name: string,
  view: MessageView,
  others: number,
  allowed: readonly WorkAction[],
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
  const duplicatesNote = `The queue has ${others + 1} messages with this id. An action applies only to this one.`
  const notes = [
    state === 'blocked' && blockedNote,
    isFollower(view) && followerNote,
    others > 0 && duplicatesNote,
  ]
  return {
    ...entry,
    // A retry of a follower would also retry the letter before it.
    actions: allowed.filter((action) => action !== 'retry' || !isFollower(view)),
    facts: facts.filter((fact) => fact !== false),
    values: [
      { label: 'Body', value: parseBody(body) },
      ...(key === undefined ? [] : [{ label: 'Key', value: { json: key } }]),
      ...(Object.keys(headers).length === 0
        ? []
        : [{ label: 'Headers', value: { json: headers } }]),
    ],
    attemptList:
      entry.error === undefined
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
    notes: notes.filter((note) => note !== false),
  }
}
