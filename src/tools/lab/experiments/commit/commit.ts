/**
 * Two-phase and three-phase commit in the Lab: two coordinators, their log and two databases. Colour is the phase.
 */
import { threePhaseCommit } from '../../../../features/transactions/three-phase-commit/three-phase-commit.ts'
import { twoPhaseCommit } from '../../../../features/transactions/two-phase-commit/two-phase-commit.ts'
import type { MessageStyle } from '../../world/appearance.ts'
import type { Chip, Experiment } from '../../world/experiment.ts'
import { lastNote, linksBetween } from '../../world/goals.ts'
import { viewOf } from '../../world/scene.ts'
import { CoordinatorMember, type DefineCommit } from './coordinator.ts'
import {
  type CommitView,
  isLocked,
  type Message,
  type Server,
  type Stage,
  serverMember,
  stageLabels,
} from './servers.ts'
import { lostBranch, stageAt, threePhaseTour, twoPhaseTour } from './tours.ts'

type CommitExperiment = Experiment<CommitView, Message, Server>

const coordinators = ['p', 'q']
const styles: Readonly<Record<Stage, Pick<Chip, 'hue' | 'fill'>>> = {
  open: { hue: 0, fill: 'dashed' },
  prepared: { hue: 2, fill: 'dashed' },
  'pre-committed': { hue: 3, fill: 'dashed' },
  committed: { hue: 1, fill: 'solid' },
  'rolled-back': { hue: 4, fill: 'plain' },
}

const startWith =
  (define: DefineCommit): CommitExperiment['start'] =>
  (context) =>
    coordinators.includes(context.id)
      ? new CoordinatorMember(context, define)
      : serverMember(context)

function shape({ call, answer: result }: Message): MessageStyle {
  if (call.kind === 'prepare' && result)
    return { sign: result.value === 'prepared' ? 'yes' : 'no', hue: 2 }
  if (result) return { sign: 'echo', hue: 0 }
  if (call.kind === 'begin') return { sign: call.branch.label, hue: 0 }
  if (call.kind === 'prepare') return { sign: '?', hue: 2 }
  if (call.kind === 'note') return { sign: call.value === 'pre-committed' ? '!' : '!?', hue: 3 }
  if (call.kind === 'finish')
    return { sign: call.outcome === 'committed' ? 'yes' : 'no', hue: styles[call.outcome].hue }
  return { sign: call.kind === 'put' && call.write.value ? '≡' : 'beat', hue: 0 }
}

const shared: Omit<CommitExperiment, 'id' | 'name' | 'about' | 'source' | 'tour' | 'start'> = {
  setup: [
    'The coordinator, its recovery and the table of the log are real, with ttlMs 500. The two databases are models, and a call times out after 150 ms.',
    '协调者、恢复流程和日志表都是真实代码，ttlMs 为 500。两个数据库是模型，调用在 150 ms 后超时。',
  ],
  places: { p: [80, 140], q: [360, 140], l: [220, 48], a: [130, 306], b: [310, 306] },
  links: linksBetween(coordinators, 'lab'),
  slowdown: 12,
  requests: [
    { verb: 'transfer', label: ['Transfer', '转账'], hasValue: true, members: coordinators },
  ],
  legend: [
    ['≡', ['log', '写日志']],
    ['A', ['begin', '开始']],
    ['?', ['prepare', '准备']],
    ['yes', ['yes, commit', '同意、提交']],
    ['no', ['no, roll back', '反对、回滚']],
    ['beat', ['poll', '轮询']],
  ],
  shape,
  style({ role, stages, balance }) {
    if (role === 'log') return { word: ['log', '日志'], hue: 0, fill: 'plain' }
    if (role === 'coordinator') {
      const [name] = Object.keys(stages)
      return name
        ? { word: [`coordinates ${name}`, `正在协调 ${name}`], hue: 1, fill: 'solid' }
        : { word: ['coordinator', '协调者'], hue: 1, fill: 'plain' }
    }
    const stage = Object.values(stages).find(isLocked)
    if (stage === undefined)
      return { word: [`balance ${balance}`, `余额 ${balance}`], hue: 2, fill: 'plain' }
    const [english, chinese] = stageLabels[stage]
    return {
      word: [`${english}, locked`, `${chinese}，持锁`],
      hue: styles[stage].hue,
      fill: 'solid',
    }
  },
  headline(scene) {
    const name = lastNote(scene, 'transfer')?.value
    if (name === undefined) return ['Two databases hold 100 each', '两个数据库各有 100']
    const a = stageAt(scene, 'a')
    const b = stageAt(scene, 'b')
    if (!a || !b) return [`Transfer ${name} was requested`, `已请求转账 ${name}`]
    const atA = stageLabels[a]
    const atB = stageLabels[b]
    if (a === b)
      return [
        `Transfer ${name} is ${atA[0]} in both databases`,
        `转账 ${name} 在两个数据库都${atA[1]}`,
      ]
    return [
      `Transfer ${name} is ${atA[0]} at a and ${atB[0]} at b`,
      `转账 ${name} 在 a ${atA[1]}，在 b ${atB[1]}`,
    ]
  },
  table(scene) {
    const sum = scene.members.reduce((total, { view }) => total + (view.balance ?? 0), 0)
    const name = lastNote(scene, 'transfer')?.value ?? ''
    return {
      columns: [
        ['Balance', '余额'],
        [`Transfer ${name}`, `转账 ${name}`],
      ],
      rows: [...'lab'].map((id) => {
        const stage = stageAt(scene, id)
        return [
          id,
          String(viewOf(scene, id).balance ?? ''),
          stage ? { chips: [{ label: stageLabels[stage], ...styles[stage] }] } : '–',
        ]
      }),
      caption: [
        `Together ${sum}. When no transfer is under way, it must be 200.`,
        `合计 ${sum}。没有转账在进行时，合计必须是 200。`,
      ],
    }
  },
  invariants: [
    {
      name: ['Both databases end a transfer the same way', '一笔转账在两个数据库中的结局相同'],
      violation(scene) {
        const a = viewOf(scene, 'a').stages
        const b = viewOf(scene, 'b').stages
        const name = Object.keys(a).find(
          (id) => [a[id], b[id]].sort().join() === 'committed,rolled-back',
        )
        return name === undefined
          ? undefined
          : [
              `${name} is committed in one and rolled back in the other.`,
              `${name} 在一边提交，在另一边却回滚了。`,
            ]
      },
    },
  ],
}

export const twoPhase: CommitExperiment = {
  ...shared,
  id: '2pc',
  name: ['Two-phase commit', '两阶段提交'],
  about: [
    'Two databases commit together or not at all, and sometimes must wait.',
    '两个数据库要么一起提交，要么都不提交，有时不得不等待。',
  ],
  source: 'src/features/transactions/two-phase-commit',
  tour: twoPhaseTour,
  counterexample: { fault: 'wipe', moves: lostBranch },
  start: startWith(twoPhaseCommit),
}

export const threePhase: CommitExperiment = {
  ...shared,
  id: '3pc',
  name: ['Three-phase commit', '三阶段提交'],
  about: [
    'One phase more ends the waiting, and a network partition loses money.',
    '多一个阶段就不必等待，但网络一分区就会丢钱。',
  ],
  source: 'src/features/transactions/three-phase-commit',
  legend: [...shared.legend, ['!', ['pre-commit', '预提交']]],
  tour: threePhaseTour,
  start: startWith((node, name, options) =>
    threePhaseCommit(node, name, { ...options, network: 'never-splits' }),
  ),
}
