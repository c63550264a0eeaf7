/**
 * SWIM in the Lab: six members, and what each believes about the others.
 */
import type { SwimMessage } from '../../../../core/protocols/swim/message.ts'
import type { SwimView } from '../../../../core/protocols/swim/swim.ts'
import type { Chip, Experiment } from '../../world/experiment.ts'
import { circleOf } from '../../world/layout.ts'
import { group, perceivedStates, swimMember } from './member.ts'
import { tour } from './tour.ts'

const gone = { hue: 'bad', fill: 'solid' } as const
const styles = {
  alive: { hue: 1, fill: 'plain' },
  suspect: { hue: 'warn', fill: 'dashed' },
  dead: gone,
  left: gone,
} as const

function memberChips({ members }: SwimView): Chip[] {
  return members
    .toSorted((a, b) => group.indexOf(a.process) - group.indexOf(b.process))
    .map(({ process, state, incarnation }) => ({
      label: process,
      index: incarnation,
      ...styles[state],
    }))
}

export const swim: Experiment<SwimView, SwimMessage> = {
  id: 'swim',
  name: ['SWIM', 'SWIM'],
  about: [
    'Members find out who has crashed, with few messages and few false alarms.',
    '成员用很少的消息发现谁崩溃了，而且很少误报。',
  ],
  source: 'src/core/protocols/swim',
  setup: [
    'With Lifeguard, and a period of 200 ms. The members know each other from the start.',
    '启用 Lifeguard，周期为 200 ms。成员从一开始就互相认识。',
  ],
  places: circleOf(group, 136),
  slowdown: 12,
  requests: [],
  legend: [
    ['beat', ['ping', '探测']],
    ['echo', ['answer, gossip', '应答、流言']],
    ['b?', ['ping b for me', '替我探测 b']],
    ['no', ['no answer either', '同样没有应答']],
  ],
  tour,
  start: swimMember,
  style({ members, probing }) {
    const suspect = members.find(({ state }) => state === 'suspect')?.process
    if (suspect)
      return { word: [`suspects ${suspect}`, `怀疑 ${suspect}`], hue: 'warn', fill: 'dashed' }
    if (probing) return { word: [`pings ${probing}`, `探测 ${probing}`], hue: 1, fill: 'solid' }
    const count = members.filter(({ state }) => state === 'alive').length
    return { word: [`sees ${count} alive`, `${count} 个存活`], hue: 1, fill: 'plain' }
  },
  shape({ kind, target, updates }) {
    if (kind === 'ping-req') return { sign: `${target}?`, hue: 2 }
    if (kind === 'nack') return { sign: 'no', hue: 2 }
    return {
      sign: kind === 'ping' ? 'beat' : 'echo',
      hue: updates.some(([, , state]) => state !== 'alive') ? 'warn' : 1,
    }
  },
  headline(scene) {
    for (const { id, status } of scene.members) {
      const opinions = perceivedStates(scene, id)
      const [dead, suspect] = ['dead', 'suspect'].map(
        (state) => opinions.filter((seen) => seen === state).length,
      )
      const all = opinions.length
      if (dead)
        return [
          `${id} is declared dead by ${dead} of ${all}`,
          `${all} 个成员中有 ${dead} 个判定 ${id} 已死亡`,
        ]
      if (suspect)
        return [
          `${id} is suspected by ${suspect} of ${all}`,
          `${all} 个成员中有 ${suspect} 个怀疑 ${id}`,
        ]
      if (status !== 'running')
        return [`${id} is silent, and no member has noticed`, `${id} 沉默了，还没有成员察觉`]
    }
    return ['All see each other alive', '所有成员都认为彼此存活']
  },
  table: ({ members }) => ({
    columns: [['What it believes', '它眼中的各成员']],
    rows: members.map(({ id, view }) => [id, { chips: memberChips(view) }]),
    caption: [
      'Plain: alive. Dashed: suspect. Solid: dead. The number is the incarnation.',
      '空心：存活。虚线：可疑。实心：死亡。数字是化身号。',
    ],
  }),
  invariants: [
    {
      name: ['Only a member itself raises its incarnation', '只有成员自己能提高它的化身号'],
      violation({ members }, memory) {
        for (const { id, view } of members)
          memory.set(`${id} ${view.members[0]?.incarnation}`, 'own')
        const forged = members
          .flatMap(({ view }) => view.members)
          .find((member) => !memory.has(`${member.process} ${member.incarnation}`))
        return (
          forged && [
            `${forged.process} never had incarnation ${forged.incarnation}.`,
            `${forged.process} 从未有过化身号 ${forged.incarnation}。`,
          ]
        )
      },
    },
  ],
}
