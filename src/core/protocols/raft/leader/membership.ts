/**
 * Membership changes. A change of voters uses joint consensus (paper, section 6), which needs both the old and the new
 * majority. The leader leaves the joint configuration once it is committed. Learners do not vote, so they change in one step.
 *
 * Only one change runs at a time. Removed ids are never reused, because a member with an empty disk would have lost its votes.
 */

import {
  activeConfiguration,
  appendEntry,
  isChanging,
  lastConfiguration,
} from '../log/configurations.ts'
import type { Configuration, MemberId } from '../log/entry.ts'
import { entryBytes, lastIndexOf } from '../log/log.ts'
import { refuse } from '../outbox.ts'
import { isMember, isVoter, membersOf } from '../quorum.ts'
import { isMemberId } from '../settings.ts'
import type { Leadership, RaftState } from '../state.ts'
import type { ConfigurationChange, Refusal } from '../types.ts'
import { newProgress } from './progress.ts'

/** The oldest ids beyond this are forgotten; each removal adds one. */
const retiredMax = 1_000
const membersMax = 64

export function proposeChange(state: RaftState, id: string, request: ConfigurationChange): void {
  const { lead } = state
  if (lead === undefined) {
    refuse(state, id, 'not-leader')
    return
  }
  if (state.transfer !== undefined) {
    refuse(state, id, 'transferring')
    return
  }
  // Until an entry of its own term is committed, a leader cannot know that no other change is under way.
  const mayBeChanging = isChanging(state) || state.commit < lead.startIndex
  if (mayBeChanging || lead.change !== undefined) {
    refuse(state, id, 'change-under-way')
    return
  }
  const next = configurationAfter(state, lead, request)
  if (typeof next === 'string') {
    refuse(state, id, next)
    return
  }
  lead.change = id
  appendConfiguration(state, lead, next)
}

function configurationAfter(
  state: RaftState,
  lead: Leadership,
  request: ConfigurationChange,
): Configuration | Refusal {
  const current = activeConfiguration(state)
  const { voters, learners } = current
  switch (request.kind) {
    case 'add-learner': {
      const { member, address } = request
      const taken = isMember(current, member) || current.retired.includes(member)
      if (taken || !isMemberId(member) || membersOf(current).length >= membersMax) {
        return 'invalid-change'
      }
      const addresses = { ...current.addresses, [member]: address }
      return { ...current, learners: [...learners, member], addresses }
    }
    case 'promote': {
      const { member } = request
      if (!learners.includes(member)) return 'invalid-change'
      return withMembers(state, lead, [...voters, member], without(learners, member))
    }
    case 'remove': {
      const { member } = request
      if (!isMember(current, member)) return 'invalid-change'
      return withMembers(state, lead, without(voters, member), without(learners, member))
    }
    case 'replace':
      return withMembers(state, lead, request.voters, request.learners)
  }
}

function withMembers(
  state: RaftState,
  lead: Leadership,
  voters: readonly MemberId[],
  learners: readonly MemberId[],
): Configuration | Refusal {
  const current = activeConfiguration(state)
  const named = [...voters, ...learners]
  const areMembers = named.every((member) => isMember(current, member))
  if (voters.length === 0 || !areMembers || new Set(named).size !== named.length) {
    return 'invalid-change'
  }
  const added = voters.filter((member) => !current.voters.includes(member))
  if (!added.every((member) => hasCaughtUp(lead, member))) return 'not-caught-up'
  const { addresses, retired } = current
  const removed = without(current.voters, ...voters)
  if (added.length === 0 && removed.length === 0) {
    return leaveJoint({ voters, outgoing: [], learners, addresses, retired }, membersOf(current))
  }
  // Learners do not vote, so omitted ones are retired immediately.
  const dismissed = without(current.learners, ...named)
  const retiredNow = [...retired, ...dismissed].slice(-retiredMax)
  return { ...current, voters, outgoing: current.voters, learners, retired: retiredNow }
}

/** It has all that was committed at the last heartbeat: one more round is shorter than an election. */
function hasCaughtUp(lead: Leadership, member: MemberId): boolean {
  const progress = lead.followers.get(member)
  return progress?.mode === 'replicating' && progress.match >= lead.commitAtHeartbeat
}

/** Returns the configuration of only the new members, and retires the others. */
function leaveJoint(joint: Configuration, before: readonly MemberId[]): Configuration {
  const { voters, learners } = joint
  const gone = without(before, ...voters, ...learners)
  const addresses = Object.fromEntries(
    Object.entries(joint.addresses).filter(
      ([member]) => voters.includes(member) || learners.includes(member),
    ),
  )
  const retired = [...joint.retired, ...gone].slice(-retiredMax)
  return { voters, outgoing: [], learners, addresses, retired }
}

function appendConfiguration(
  state: RaftState,
  lead: Leadership,
  configuration: Configuration,
): void {
  const index = lastIndexOf(state.log) + 1
  const entry = { kind: 'configuration', term: state.term, index, configuration } as const
  appendEntry(state, entry)
  lead.uncommittedBytes += entryBytes(entry)
  lead.sendDue = true
  trackNewMembers(state, lead)
}

/** The leader replicates to removed members until their removal is committed. */
export function trackNewMembers(state: RaftState, lead: Leadership): void {
  for (const member of membersOf(activeConfiguration(state))) {
    if (member === state.settings.id || lead.followers.has(member)) continue
    lead.followers.set(member, newProgress(member, lastIndexOf(state.log) + 1))
  }
}

/** After each advance of the commit index: leave the joint configuration, or end the change. */
export function settleChange(state: RaftState, lead: Leadership): void {
  const { index, configuration } = lastConfiguration(state)
  if (index > state.commit) return
  if (configuration.outgoing.length > 0) {
    appendConfiguration(state, lead, leaveJoint(configuration, configuration.outgoing))
    return
  }
  if (lead.change !== undefined) state.outbox.ended.push({ id: lead.change, ok: true })
  lead.change = undefined
  lead.farewellDue = lead.farewellDue || hasRemoved(state, lead)
}

function hasRemoved(state: RaftState, lead: Leadership): boolean {
  const configuration = activeConfiguration(state)
  if (!isVoter(configuration, state.settings.id)) return true
  for (const member of lead.followers.keys()) if (!isMember(configuration, member)) return true
  return false
}

/** After the last messages to them were built. */
export function dropRemoved(state: RaftState, lead: Leadership): void {
  lead.farewellDue = false
  const configuration = activeConfiguration(state)
  for (const member of lead.followers.keys()) {
    if (!isMember(configuration, member)) lead.followers.delete(member)
  }
}

function without(members: readonly MemberId[], ...gone: readonly MemberId[]): MemberId[] {
  return members.filter((member) => !gone.includes(member))
}
