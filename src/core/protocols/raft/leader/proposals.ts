/**
 * The leader appends proposals, up to a limit of uncommitted bytes. Followers forward them. A forwarded proposal without a
 * reply is `lost`, and may still be applied.
 */

import { isDiskStalled } from '../disk-stall.ts'
import { appendEntry } from '../log/configurations.ts'
import type { Entry } from '../log/entry.ts'
import { entryBytes, lastIndexOf } from '../log/log.ts'
import type { Message } from '../message.ts'
import { refuse, send } from '../outbox.ts'
import type { Leadership, RaftState } from '../state.ts'
import type { Accepted, Refusal } from '../types.ts'

type Forward = Extract<Message, { kind: 'forward' }>

/** Proposals of this member that a leader elsewhere has not answered yet. */
const forwardedMax = 65_536
/** The number of forwarded proposals that a leader remembers for deduplication. */
const seenMax = 65_536

export function propose(state: RaftState, id: string, commands: readonly Uint8Array[]): void {
  const { lead, leader, forwarded, settings } = state
  if (lead !== undefined) {
    const result = append(state, lead, commands)
    if (typeof result === 'string') refuse(state, id, result)
    else state.outbox.accepted.push({ id, ...result })
  } else if (leader === undefined) {
    refuse(state, id, 'no-leader')
  } else if (forwarded.size >= forwardedMax) {
    refuse(state, id, 'full')
  } else {
    forwarded.set(id, state.nowMs + 2 * settings.electionMs)
    send(state, leader, { kind: 'forward', id, commands })
  }
}

function append(
  state: RaftState,
  lead: Leadership,
  commands: readonly Uint8Array[],
): Omit<Accepted, 'id'> | Refusal {
  if (state.transfer !== undefined) return 'transferring'
  // Entries that slow followers commit without this disk are beyond the limit of uncommitted bytes.
  if (isDiskStalled(state) && state.commit > state.log.durable) return 'full'
  const { term } = state
  const index = lastIndexOf(state.log) + 1
  const entries = commands.map(
    (data, at): Entry => ({ kind: 'command', term, index: index + at, data }),
  )
  const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0)
  // An oversized proposal is accepted when nothing else is uncommitted, or it never would be.
  const { uncommittedBytes } = lead
  const fits = uncommittedBytes + bytes <= state.settings.uncommittedBytesMax
  if (!fits && uncommittedBytes > 0) return 'full'
  for (const entry of entries) appendEntry(state, entry)
  lead.uncommittedBytes += bytes
  lead.sendDue = true
  return { term, index }
}

export function onForward(state: RaftState, message: Forward): void {
  const { id, from, commands } = message
  const { lead } = state
  if (lead === undefined) {
    refuseForward(state, from, id, 'not-leader')
    return
  }
  if (commands.length === 0) return
  const key = `${from}/${id}`
  const seenIndex = lead.seen.get(key)
  if (seenIndex !== undefined) {
    send(state, from, { kind: 'forward-accepted', id, index: seenIndex })
    return
  }
  const result = append(state, lead, commands)
  if (typeof result === 'string') {
    refuseForward(state, from, id, result)
    return
  }
  const { index } = result
  remember(lead, key, index)
  lead.awaitedIndex = lastIndexOf(state.log)
  send(state, from, { kind: 'forward-accepted', id, index })
}

function remember(lead: Leadership, key: string, index: number): void {
  lead.seen.set(key, index)
  if (lead.seen.size <= seenMax) return
  for (const oldest of lead.seen.keys()) {
    lead.seen.delete(oldest)
    return
  }
}

export function refuseForward(state: RaftState, to: string, id: string, reason: Refusal): void {
  send(state, to, { kind: 'forward-refused', id, reason })
}

/** The entry is of the term in which the leader answered. */
export function onForwardAccepted(state: RaftState, id: string, term: number, index: number): void {
  if (state.forwarded.delete(id)) state.outbox.accepted.push({ id, term, index })
}

export function onForwardRefused(state: RaftState, id: string, reason: Refusal): void {
  if (state.forwarded.delete(id)) refuse(state, id, reason)
}

/** Called when the leader changes. */
export function failForwarded(state: RaftState): void {
  for (const id of state.forwarded.keys()) refuse(state, id, 'lost')
  state.forwarded.clear()
}

export function expireForwarded(state: RaftState): void {
  for (const [id, deadlineMs] of state.forwarded) {
    if (deadlineMs > state.nowMs) break
    state.forwarded.delete(id)
    refuse(state, id, 'lost')
  }
}

const refusals: readonly Refusal[] = [
  'no-leader',
  'full',
  'transferring',
  'change-under-way',
  'invalid-change',
  'not-leader',
  'not-caught-up',
  'lease-unsure',
  'lost',
]

/** A newer version may refuse for a reason that this one does not know: then nothing is known. */
export function parseRefusal(reason: string): Refusal {
  return refusals.find((refusal) => refusal === reason) ?? 'lost'
}
