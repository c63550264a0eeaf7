/**
 * Gossip in the Lab: ten replicas of a set. A member has the colour of its last item.
 */
import type { GossipMessage } from '../../../../core/protocols/gossip/gossip.ts'
import type { Experiment } from '../../world/experiment.ts'
import { lastNote } from '../../world/goals.ts'
import { circleOf, hueOf } from '../../world/layout.ts'
import { alive } from '../../world/scene.ts'
import { countStates, type GossipView, gossipMember, group, roundMs } from './member.ts'
import { tour } from './tour.ts'

export const gossip: Experiment<GossipView, GossipMessage> = {
  id: 'gossip',
  name: ['Gossip', '流言协议'],
  about: [
    'News reaches every member without a leader, and split states merge again.',
    '没有领导者，消息也能传遍所有成员，分开的状态还会重新合并。',
  ],
  source: 'src/core/protocols/gossip',
  setup: [
    'Push and pull every 120 ms, with an observed-remove set as the state.',
    '每 120 ms 推拉一次，状态是一个 OR-Set。',
  ],
  places: circleOf(group, 152),
  slowdown: 24,
  requests: [{ verb: 'add', label: ['Add', '添加'], hasValue: true }],
  legend: [
    ['A', ['items', '元素']],
    ['beat', ['hash of the state', '状态的哈希值']],
    ['echo', ['answer', '应答']],
  ],
  tour,
  start: gossipMember,
  style({ items }) {
    const shown = (items.length > 5 ? '… ' : '') + items.slice(-5).join(' ')
    return {
      word: shown ? [shown, shown] : ['empty', '空'],
      hue: hueOf(items.at(-1)),
      fill: shown ? 'solid' : 'plain',
      timerMs: roundMs,
    }
  },
  shape({ entries, fromCaller }) {
    const items = entries.map(([item]) => item).sort()
    return {
      sign: items.slice(-3).join('') || (fromCaller ? 'beat' : 'echo'),
      hue: hueOf(items.at(-1)),
    }
  },
  headline(scene) {
    const item = lastNote(scene, 'add')?.value
    if (item === undefined) return ['No member has any news', '还没有任何新消息']
    const all = alive(scene).length
    const states = countStates(scene)
    if (states === 1) return [`All ${all} have the same set`, `${all} 个成员的集合完全相同`]
    const count = alive(scene).filter(({ view }) => view.items.includes(item)).length
    return [
      `${item} has reached ${count} of ${all}; there are ${states} different sets`,
      `${item} 已传到 ${all} 个成员中的 ${count} 个，现有 ${states} 种不同的集合`,
    ]
  },
  table: ({ members }) => ({
    columns: [['Its set', '它的集合']],
    rows: members.map(({ id, view }) => [
      id,
      { chips: view.items.map((label) => ({ label, hue: hueOf(label), fill: 'solid' })) },
    ]),
    caption: ['A member has the colour of its last item.', '成员的颜色取自它的最后一个元素。'],
  }),
  invariants: [
    {
      name: ['A merge never loses an item', '合并绝不会丢失元素'],
      violation({ members }, memory) {
        for (const { id, view } of members) {
          const lost = memory
            .get(view.replica)
            ?.split(',')
            .find((item) => !view.items.includes(item))
          if (lost) return [`${id} has lost ${lost}.`, `${id} 丢失了 ${lost}。`]
          memory.set(view.replica, view.items.join())
        }
        return undefined
      },
    },
  ],
}
