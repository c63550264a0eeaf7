/**
 * Sends requests and maintains the routing table. A member becomes a contact only through its own message, never through a
 * referral, and remains one while it responds.
 */

import type { Member } from './routing-table.ts'
import { type PendingRequest, randomId, type State } from './state.ts'
import type { KademliaMessage, Request } from './types.ts'
import { replyTo } from './values.ts'

/** Beyond this, further silent members are not remembered, and lookups ask them again. */
const silentMax = 10_000

export function send(state: State, to: string, id: number, body: KademliaMessage['body']): void {
  state.send.push({ to, message: { id, incarnation: state.incarnation, body } })
}

/** A request to this member itself is answered before the call returns. */
export function sendRequest(
  state: State,
  to: string,
  request: Request,
  done: PendingRequest['done'],
): void {
  if (to === state.self.address) done(replyTo(state, request))
  else
    attempt(state, randomId(state.settings.random), { to, request, done, attempts: 0, dueAtMs: 0 })
}

function attempt(state: State, id: number, pending: PendingRequest): void {
  pending.attempts += 1
  pending.dueAtMs = state.nowMs + state.settings.retryMs
  state.pending.set(id, pending)
  send(state, pending.to, id, pending.request)
}

export function retryRequests(state: State): void {
  for (const [id, pending] of state.pending) {
    if (pending.dueAtMs > state.nowMs) return
    state.pending.delete(id)
    if (pending.attempts < state.settings.attemptsMax) attempt(state, id, pending)
    else {
      evict(state, pending.to)
      pending.done(undefined)
    }
  }
}

export function ping(state: State, address: string, failed?: () => void): void {
  if (state.pinged.has(address)) return
  state.pinged.add(address)
  sendRequest(state, address, { type: 'ping' }, (reply) => {
    state.pinged.delete(address)
    if (reply === undefined) failed?.()
  })
}

export function updateContact(state: State, address: string, incarnation: number): void {
  const { table, settings, nowMs } = state
  state.silentUntilMs.delete(address)
  const existing = table.contacts.get(address)
  if (existing !== undefined) {
    if (existing.incarnation !== incarnation) repairNear(state, existing)
    existing.incarnation = incarnation
    existing.lastSeenMs = nowMs
    return
  }
  const contact = { address, id: settings.hash(address), incarnation, lastSeenMs: nowMs }
  if (table.hasCapacity(contact.id)) {
    table.add(contact)
    state.events.push({ type: 'contactAdded', contact: address })
    repairNear(state, contact)
    return
  }
  // A contact that was heard lately is not pinged, or each ping could cause another at its receiver.
  const oldest = table.leastRecentlySeen(contact.id)
  if (nowMs - oldest.lastSeenMs < settings.refreshEveryMs) return
  ping(state, oldest.address, () => ping(state, address))
}

/** Requests to a member that has left end at once, so that an orderly stop delays no lookup. */
export function onLeave(state: State, address: string, incarnation: number): void {
  const existing = state.table.contacts.get(address)
  if (existing !== undefined && existing.incarnation !== incarnation) return
  evict(state, address)
  for (const [id, pending] of [...state.pending]) {
    if (pending.to === address && state.pending.delete(id)) pending.done(undefined)
  }
}

function evict(state: State, address: string): void {
  if (state.silentUntilMs.size < silentMax) {
    state.silentUntilMs.set(address, state.nowMs + 2 * state.settings.probeEveryMs)
  }
  const contact = state.table.contacts.get(address)
  if (contact === undefined) return
  state.table.remove(contact)
  state.events.push({ type: 'contactRemoved', contact: address })
  repairNear(state, contact)
}

/** Schedules repairs for the keys of which this member is or was a replica. */
export function repairNear(state: State, member: Member): void {
  const { values, table, settings, toRepair } = state
  // Each value is handed over once. From then on it is up to those that took it.
  if (state.phase === 'leaving') return
  for (const [key, { target }] of values) {
    if (table.isAmongClosest(member, target, settings.copies)) toRepair.add(key)
  }
}
