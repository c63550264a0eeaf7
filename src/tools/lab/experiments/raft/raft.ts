/**
 * Raft in the Lab: five members and their logs. Colour is the term.
 */

import type { Message } from '../../../../core/protocols/raft/message.ts'
import type { RestoredState } from '../../../../core/protocols/raft/types.ts'
import type { Text } from '../../world/appearance.ts'
import type { Chip, Experiment } from '../../world/experiment.ts'
import { firstSeen } from '../../world/goals.ts'
import { circleOf } from '../../world/layout.ts'
import { alive, countReachable } from '../../world/scene.ts'
import { labelOf, leaders, majority, type RaftView, raftMember, timing, voters } from './member.ts'
import { counterexample, tour } from './tour.ts'

export const raft: Experiment<RaftView, Message, RestoredState> = {
  id: 'raft',
  name: ['Raft', 'Raft'],
  about: [
    'Five members elect a leader and keep one log, while any two of them fail.',
    '五个成员选出领导者并维护同一份日志，任意两个失效也无妨。',
  ],
  source: 'src/core/protocols/raft',
  setup: [
    'Election timeout 240 to 480 ms, heartbeat 80 ms, 2 ms for a write to disk.',
    '选举超时 240 至 480 ms，心跳 80 ms，写盘耗时 2 ms。',
  ],
  places: circleOf(voters),
  slowdown: 24,
  requests: [{ verb: 'write', label: ['Write', '写入'], hasValue: true }],
  legend: [
    ['?', ['vote for me?', '请求投票']],
    ['yes', ['yes', '同意']],
    ['A', ['entry', '日志条目']],
    ['beat', ['heartbeat', '心跳']],
    ['echo', ['answer', '应答']],
  ],
  tour,
  counterexample: { fault: 'wipe', moves: counterexample },
  start: raftMember,
  style({ role, term: hue, leader }) {
    if (role === 'leader')
      return { word: [`leads, term ${hue}`, `领导者，任期 ${hue}`], hue, fill: 'solid' }
    const timerMs = 2 * timing.electionMs
    if (role === 'candidate')
      return { word: ['wants votes', '请求投票'], hue, fill: 'dashed', timerMs }
    if (role === 'pre-candidate')
      return { word: ['asks around', '预投票'], hue, fill: 'dashed', timerMs }
    const word: Text = leader ? [`follows ${leader}`, `跟随 ${leader}`] : ['waits', '等待中']
    return { word, hue, fill: 'plain', timerMs }
  },
  shape(message) {
    const hue = 'pre' in message && message.pre ? 0 : message.term
    if (message.kind === 'vote') return { sign: '?', hue }
    if (message.kind === 'vote-reply') return { sign: message.granted ? 'yes' : 'no', hue }
    if (message.kind === 'forward') return { sign: message.id, hue: 0 }
    if (message.kind === 'append')
      return { sign: message.entries.slice(-3).map(labelOf).join('') || 'beat', hue }
    return { sign: message.kind === 'heartbeat' ? 'beat' : 'echo', hue }
  },
  headline(scene) {
    const [top, old] = leaders(scene)
    if (top === undefined) {
      if (alive(scene).every(({ id }) => countReachable(scene, id) < majority))
        return ['Too few are left to decide', '剩下的成员太少，无法做决定']
      const id = alive(scene).find(({ view }) => view.role === 'candidate')?.id
      return id ? [`${id} wants to lead`, `${id} 想成为领导者`] : ['No leader', '还没有领导者']
    }
    const { id, view, status } = top
    const english = `${id} leads in term ${view.term}`
    const chinese = `${id} 是任期 ${view.term} 的领导者`
    if (old) return [`${english}; ${old.id} has not heard`, `${chinese}，${old.id} 还不知道`]
    if (status === 'paused') return [`${english}, but is paused`, `${chinese}，但被暂停了`]
    if (countReachable(scene, id) < majority)
      return [`${english}, but reaches too few`, `${chinese}，但能联系到的成员太少`]
    return [english, chinese]
  },
  table: ({ members }) => ({
    columns: [
      ['Term', '任期'],
      ['Vote', '投票'],
      ['Log', '日志'],
    ],
    rows: members.map(({ id, view }) => [
      id,
      String(view.term),
      view.vote ?? '–',
      { chips: logChips(view) },
    ]),
    caption: [
      'Solid: committed. Dashed: only written down. Colour and number: the term. A dot is the empty entry that opens a term.',
      '实心：已提交。虚线：仅写入。颜色和数字表示任期。圆点是每个任期开头的空条目。',
    ],
  }),
  invariants: [
    {
      name: ['A term has one leader at most', '一个任期最多只有一个领导者'],
      violation(scene, memory) {
        const second = leaders(scene).find(
          ({ id, view }) => firstSeen(memory, view.term, id) !== id,
        )
        return (
          second && [
            `${second.id} is the second leader of its term.`,
            `${second.id} 是同一任期的第二个领导者。`,
          ]
        )
      },
    },
    {
      name: ['What is committed stays', '已提交的内容不会丢失'],
      violation({ members }, memory) {
        for (const { id, view } of members) {
          for (const { index, term } of view.log.slice(0, view.commit)) {
            if (firstSeen(memory, index, `${term}`) === `${term}`) continue
            return [
              `Entry ${index} was committed. Now ${id} has committed another in its place.`,
              `第 ${index} 条早已提交，现在 ${id} 却在同一位置提交了别的内容。`,
            ]
          }
        }
        return undefined
      },
    },
  ],
}

function logChips({ log, commit }: RaftView): Chip[] {
  return log.map((entry) => ({
    label: labelOf(entry),
    hue: entry.term,
    index: entry.term,
    fill: entry.index <= commit ? 'solid' : 'dashed',
  }))
}
