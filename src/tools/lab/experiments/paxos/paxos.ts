/**
 * Single-decree Paxos in the Lab: two proposers and three acceptors. Colour is the value.
 */
import type { Cell, Experiment } from '../../world/experiment.ts'
import { firstSeen, lastNote, linksBetween } from '../../world/goals.ts'
import { hueOf } from '../../world/layout.ts'
import { alive } from '../../world/scene.ts'
import {
  acceptorMember,
  acceptors,
  formatBallot,
  type Message,
  type PaxosDisk,
  type PaxosView,
  proposerMember,
} from './member.ts'
import { counterexample, tour } from './tour.ts'

export const paxos: Experiment<PaxosView, Message, PaxosDisk> = {
  id: 'paxos',
  name: ['Paxos', 'Paxos'],
  about: [
    'Rivals propose different values, and only one is ever chosen.',
    '竞争者提议不同的值，最终只会选定一个。',
  ],
  source: 'src/core/protocols/paxos',
  setup: [
    'The acceptor, proposer and learner for a single value. A proposer retries after 120 ms or more.',
    '针对单个值的接受者、提议者和学习者。提议者至少等待 120 ms 后重试。',
  ],
  places: { p: [80, 110], q: [80, 250], a: [350, 50], b: [350, 180], c: [350, 310] },
  links: linksBetween('pq', acceptors),
  slowdown: 60,
  requests: [{ verb: 'propose', label: ['Propose', '提议'], hasValue: true, members: ['p', 'q'] }],
  legend: [
    ['?', ['prepare', '准备']],
    ['!', ['promise', '承诺']],
    ['A', ['accept this', '请接受']],
    ['yes', ['accepted', '已接受']],
    ['no', ['refused', '拒绝']],
  ],
  tour,
  counterexample: { fault: 'wipe', moves: counterexample },
  start: (context) => (acceptors.includes(context.id) ? acceptorMember : proposerMember)(context),
  style({ acceptor, proposer, learned }) {
    if (acceptor?.accepted) {
      const { value } = acceptor.accepted
      return { word: [`accepted ${value}`, `已接受 ${value}`], hue: hueOf(value), fill: 'solid' }
    }
    if (acceptor?.promised.round) {
      const ballot = formatBallot(acceptor.promised)
      return { word: [`promised ${ballot}`, `已承诺 ${ballot}`], hue: 0, fill: 'dashed' }
    }
    if (learned)
      return { word: [`knows ${learned}`, `得知 ${learned}`], hue: hueOf(learned), fill: 'solid' }
    if (!proposer)
      return {
        word: acceptor ? ['acceptor', '接受者'] : ['proposer', '提议者'],
        hue: 0,
        fill: 'plain',
      }
    const value = proposer.phase.kind === 'accepting' ? proposer.phase.value : proposer.wish
    return { word: [`proposes ${value}`, `提议 ${value}`], hue: hueOf(value), fill: 'dashed' }
  },
  shape(message) {
    if (message.kind === 'prepare') return { sign: '?', hue: 0 }
    if (message.kind === 'refused') return { sign: 'no', hue: 0 }
    if (message.kind === 'promise')
      return { sign: `${message.accepted?.value ?? ''}!`, hue: hueOf(message.accepted?.value) }
    return { sign: message.kind === 'accept' ? message.value : 'yes', hue: hueOf(message.value) }
  },
  headline(scene) {
    for (const { id, view } of alive(scene)) {
      if (view.proposer === undefined || view.learned) continue
      const { phase, wish } = view.proposer
      if (phase.kind !== 'accepting') return [`${id} needs two promises`, `${id} 需要两个承诺`]
      if (phase.value === wish) return [`${id} proposes ${wish}`, `${id} 提议 ${wish}`]
      return [
        `${id} wanted ${wish}, and must propose ${phase.value}`,
        `${id} 本想提议 ${wish}，却必须改提 ${phase.value}`,
      ]
    }
    const value = lastNote(scene, 'learned')?.value
    return value
      ? [`${value} is chosen`, `${value} 已被选定`]
      : ['No member knows of a chosen value', '还没有成员知道选定了什么']
  },
  table: ({ members }) => ({
    columns: [
      ['Ballot', '提案编号'],
      ['Wants', '想提议'],
      ['Value', '值'],
    ],
    rows: members.map(({ id, view }) => [
      id,
      formatBallot(view.acceptor?.promised ?? { round: view.proposer?.round ?? 0, node: id }),
      view.proposer?.wish ?? '',
      valueCell(view),
    ]),
    caption: [
      'Solid: known to be chosen. Dashed: accepted, with its ballot.',
      '实心：已知被选定。虚线：已接受，并标有提案编号。',
    ],
  }),
  invariants: [
    {
      name: ['All learn the same value', '所有成员得知的值都相同'],
      violation(scene, memory) {
        const value = lastNote(scene, 'learned')?.value
        const first = value && firstSeen(memory, 'chosen', value)
        return first === value
          ? undefined
          : [`Both ${first} and ${value} were chosen.`, `${first} 和 ${value} 都被选定了。`]
      },
    },
  ],
}

function valueCell({ acceptor, learned }: PaxosView): Cell {
  if (learned) return { chips: [{ label: learned, hue: hueOf(learned), fill: 'solid' }] }
  if (!acceptor?.accepted) return '–'
  const { value, ballot } = acceptor.accepted
  return {
    chips: [{ label: value, hue: hueOf(value), fill: 'dashed', index: formatBallot(ballot) }],
  }
}
