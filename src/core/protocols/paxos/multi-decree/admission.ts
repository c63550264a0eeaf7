/**
 * Detects a member that has lost its disk, and with it its promises. An empty disk looks like a first start, so each disk has
 * an id, and a member votes only after a majority of the others has stored that id. Any two majorities share a member, which
 * rejects a second disk under the same name.
 *
 * This holds unless a majority of the others has also lost its disks. A rejected member must be replaced under a new name by
 * reconfiguration.
 */
import type { Message } from '../message.ts'
import {
  currentConfiguration,
  type PaxosState,
  record,
  resetElectionTimer,
  send,
  sendDurably,
} from '../state.ts'

/** A sole member admits itself, because no other member can rely on its promises. */
export function requestAdmission(state: PaxosState): void {
  const { durable, options } = state
  const others = currentConfiguration(state).members.filter((member) => member !== options.id)
  if (others.length === 0) admit(state)
  for (const other of others) {
    if (!state.admittedBy.includes(other)) send(state, other, { kind: 'admit', disk: durable.disk })
  }
}

export function onAdmit(state: PaxosState, { from, disk }: Message & { kind: 'admit' }): void {
  const known = state.durable.peers.get(from) ?? disk
  if (!state.durable.peers.has(from)) record(state, { kind: 'peer', node: from, disk })
  sendDurably(state, from, { kind: 'admit-reply', disk, known })
}

export function onAdmitReply(
  state: PaxosState,
  { from, disk, known }: Message & { kind: 'admit-reply' },
): void {
  const { durable, options } = state
  if (durable.admitted || disk !== durable.disk) return
  if (known !== disk) {
    state.out.ended = 'lost-disk'
    return
  }
  if (!state.admittedBy.includes(from)) state.admittedBy.push(from)
  const others = currentConfiguration(state).members.filter((member) => member !== options.id)
  const approvers = others.filter((member) => state.admittedBy.includes(member))
  if (approvers.length > others.length / 2) admit(state)
}

function admit(state: PaxosState): void {
  record(state, { kind: 'admitted' })
  resetElectionTimer(state)
}
