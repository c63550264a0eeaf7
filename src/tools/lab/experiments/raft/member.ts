/**
 * Hosts the production Raft machine in the Lab. A write takes 2 ms, and a kill loses what is not written yet.
 */

import type { Entry } from '../../../../core/protocols/raft/log/entry.ts'
import type { Message } from '../../../../core/protocols/raft/message.ts'
import { deadlineMs, raft, step, take } from '../../../../core/protocols/raft/raft.ts'
import type {
  RaftOutputs,
  RaftWrite,
  RestoredState,
  Role,
} from '../../../../core/protocols/raft/types.ts'
import type { Note, Text } from '../../world/appearance.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'
import { alive, type MemberState, type Scene } from '../../world/scene.ts'

export interface RaftView {
  readonly role: Role
  readonly term: number
  readonly vote: string | undefined
  readonly leader: string | undefined
  readonly commit: number
  readonly log: readonly Entry[]
}

export const voters: readonly string[] = [...'abcde']
export const majority = 3
export const timing = { electionMs: 240, heartbeatMs: 80 } as const
const writeMs = 2

const configuration = { voters, outgoing: [], learners: [], addresses: {}, retired: [] }
const initialState: RestoredState = {
  term: 0,
  vote: undefined,
  commit: 0,
  entries: [],
  snapshot: { index: 0, term: 0, configuration },
}

export const labelOf = (entry: Entry): string =>
  entry.kind === 'command' ? String.fromCharCode(...entry.data) : '·'

/** The other reasons need changes of the group, or more entries than a run has. */
const refusals: Readonly<Record<string, Text>> = {
  'no-leader': ['it knows no leader', '它不知道谁是领导者'],
  'not-leader': ['the member that it asked no longer leads', '它询问的成员已不是领导者'],
}

/** The members that consider themselves leader, the highest term first. */
export function leaders(scene: Scene<RaftView>): readonly MemberState<RaftView>[] {
  return alive(scene)
    .filter(({ view }) => view.role === 'leader')
    .sort((a, b) => b.view.term - a.view.term)
}

export function raftMember({
  id,
  nowMs,
  draws,
  disk,
}: MemberContext<RestoredState>): Member<RaftView, Message> {
  const state = raft({ id, seed: draws.word(), ...timing }, disk.saved ?? initialState, nowMs)
  const outbox = new Outbox<Message>()
  const writes: { readonly dueMs: number; readonly write: RaftWrite }[] = []
  let held: RaftOutputs['sendAfter'] = []
  let writtenSequence = 0
  let { role } = state

  function noteAll({ committed, refused }: RaftOutputs): void {
    if (state.role !== role) outbox.note(roleNote(id, state.role, state.term))
    role = state.role
    for (const value of committed.map(labelOf)) {
      if (role !== 'leader' || value === '·') continue
      outbox.note({
        kind: 'committed',
        value,
        tone: 'ok',
        text: [`${value} is committed`, `${value} 已提交`],
      })
    }
    for (const { id: value, reason } of refused) {
      const [english, chinese] = refusals[reason] ?? [reason, reason]
      const text: Text =
        reason === 'lost'
          ? [`The outcome of ${value} is unknown to ${id}`, `${id} 不知道 ${value} 的结果`]
          : [`${id} refuses ${value}: ${english}`, `${id} 拒绝了 ${value}：${chinese}`]
      outbox.note({ kind: 'refused', tone: 'warn', text })
    }
  }

  return {
    receive: (atMs, _, message) => step(state, { kind: 'message', message }, atMs),
    request(atMs, _, value) {
      step(state, { kind: 'propose', id: value, commands: [new TextEncoder().encode(value)] }, atMs)
    },
    wakeAtMs: () => Math.min(deadlineMs(state), writes[0]?.dueMs ?? Infinity),
    tick(atMs) {
      for (const { write } of writes.splice(
        0,
        writes.findLastIndex(({ dueMs }) => dueMs <= atMs) + 1,
      )) {
        const { term, vote, commit, keepUntil, ticket: writeSequence } = write
        const entries = [
          ...(disk.saved ?? initialState).entries.slice(0, keepUntil),
          ...write.entries,
        ]
        disk.saved = { ...initialState, term, vote, commit, entries }
        writtenSequence = writeSequence
        step(state, { kind: 'written', ticket: writeSequence }, atMs)
      }
      step(state, { kind: 'time' }, atMs)
    },
    take() {
      const outputs = take(state)
      if (outputs.write) writes.push({ dueMs: state.nowMs + writeMs, write: outputs.write })
      for (const message of outputs.send) outbox.send(message.to, message)
      const waiting = [...held, ...outputs.sendAfter]
      for (const { ticket: writeSequence, message } of waiting)
        if (writeSequence <= writtenSequence) outbox.send(message.to, message)
      held = waiting.filter(({ ticket: writeSequence }) => writeSequence > writtenSequence)
      noteAll(outputs)
      return outbox.take()
    },
    view() {
      const { term, vote, leader, commit, log } = state
      return { role: state.role, term, vote, leader, commit, log: [...log.entries] }
    },
  }
}

function roleNote(id: string, role: Role, term: number): Note {
  const texts: Record<Role, Text> = {
    follower: [`${id} is a follower again`, `${id} 重新成为跟随者`],
    'pre-candidate': [
      `${id} hears no leader and asks: would you vote for me?`,
      `${id} 收不到领导者的消息，发起预投票`,
    ],
    candidate: [`${id} begins term ${term} and wants votes`, `${id} 开始任期 ${term}，请求投票`],
    leader: [`${id} leads in term ${term}`, `${id} 成为任期 ${term} 的领导者`],
  }
  return { kind: role, text: texts[role] }
}
