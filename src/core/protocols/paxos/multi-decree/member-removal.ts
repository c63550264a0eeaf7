/**
 * Removes a member safely. It may be the only one that knows what the old configuration chose, in which case the new members
 * could never learn it. It therefore stays until every prepare quorum of the new configuration includes a member with those
 * slots on disk.
 */
import type { Message } from '../message.ts'
import {
  currentConfiguration,
  type PaxosState,
  record,
  send,
  sendDurably,
  stepDown,
} from '../state.ts'

/** Starts to retire if this member is in no current or future configuration. */
export function retireIfRemoved(state: PaxosState): void {
  const { id } = state.options
  const { configurations } = state.durable
  if (configurations.some(({ configuration }) => configuration.members.includes(id))) return
  stepDown(state)
  state.isRetiring = currentConfiguration(state).retired.includes(id)
}

/** Asks the remaining members to confirm that they have caught up. */
export function sendLeave(state: PaxosState): void {
  const { commit } = state.durable
  for (const to of currentConfiguration(state).members) {
    if (!state.releasedBy.includes(to)) send(state, to, { kind: 'leave', commit })
  }
}

export function onLeave(
  state: PaxosState,
  { from, commit }: Message & { kind: 'leave' },
  requestCatchUp: (state: PaxosState, from: string) => void,
): void {
  const { durable } = state
  if (durable.commit < commit) {
    requestCatchUp(state, from)
    return
  }
  // This record only forces a sync, because commit records alone are not synced.
  record(state, { kind: 'promise', ballot: durable.promised })
  sendDurably(state, from, { kind: 'released', commit: durable.commit })
}

export function onReleased(
  state: PaxosState,
  { from, commit }: Message & { kind: 'released' },
): void {
  if (!state.isRetiring || commit < state.durable.commit) return
  const { members, quorums } = currentConfiguration(state)
  if (members.includes(from) && !state.releasedBy.includes(from)) state.releasedBy.push(from)
  if (state.releasedBy.length > members.length - quorums.prepare) state.out.ended = 'removed'
}
