/**
 * The tour of SWIM: an indirect probe, a refuted suspicion, and a real crash.
 */
import type { MemberState } from '../../../../core/protocols/failure-detection/types.ts'
import type { SwimView } from '../../../../core/protocols/swim/swim.ts'
import type { Experiment } from '../../world/experiment.ts'
import { cut, happened, joinAll, kill } from '../../world/goals.ts'
import type { Scene } from '../../world/scene.ts'
import { perceivedStates } from './member.ts'

const allSee = (id: string, state: MemberState) => (scene: Scene<SwimView>) =>
  perceivedStates(scene, id).every((opinion) => opinion === state)
const isSuspected = (id: string) => (scene: Scene<SwimView>) =>
  perceivedStates(scene, id).includes('suspect')

export const tour: Experiment<SwimView>['tour'] = [
  {
    title: ['Ask for a second opinion', '请别人再试一次'],
    story: [
      'In each period, each member pings one other. Without an answer it asks three more to try.',
      '每个周期，每个成员探测另一个成员。如果没有应答，就请另外三个成员代为探测。',
    ],
    goals: [
      cut(['ab'], ['Cut the link between a and b', '切断 a 与 b 之间的连接']),
      {
        text: ['A ping gets through by a detour', '探测绕道送达'],
        isMet: (scene) => happened(scene, 'relayed'),
      },
      {
        text: ['Join the link', '恢复连接'],
        help: joinAll,
        isMet: ({ cuts }) => cuts.length === 0,
      },
    ],
    lesson: [
      'One bad link raises no alarm. A member is suspected only when the detours fail too.',
      '一条连接出故障不会引发警报。只有绕道也失败时，成员才会被怀疑。',
    ],
  },
  {
    title: ['Suspect is not dead', '可疑不等于死亡'],
    story: [
      'Pause a member, as a long garbage collection would. The suspicion spreads, and it also reaches the suspect.',
      '暂停一个成员，就像一次漫长的垃圾回收。怀疑会传开，也会传到被怀疑者那里。',
    ],
    goals: [
      {
        text: ['Pause c: it is suspected', '暂停 c：它受到怀疑'],
        help: () => [['pause', 'c']],
        isMet: isSuspected('c'),
      },
      {
        text: ['Let c go on: it refutes', '让 c 继续：它进行反驳'],
        help: () => [['resume', 'c']],
        isMet: (scene) => happened(scene, 'refuted', 'c'),
      },
      { text: ['All see c alive', '所有成员都认为 c 存活'], isMet: allSee('c', 'alive') },
    ],
    lesson: [
      'c raised its incarnation number. Only c may do that, and the higher number overrides every older rumour.',
      'c 提高了自己的化身号。只有它自己能这样做，而更大的化身号会覆盖所有旧的流言。',
    ],
  },
  {
    title: ['A real crash', '真正的崩溃'],
    story: [
      'Now no refutation comes. Each further member that fails to reach the suspect shortens the wait.',
      '这次不会有反驳了。每多一个成员联系不上被怀疑者，等待时间就缩短一些。',
    ],
    goals: [
      kill('e'),
      { text: ['A member suspects e', '有成员怀疑 e'], isMet: isSuspected('e') },
      { text: ['All declare e dead', '所有成员都判定 e 已死亡'], isMet: allSee('e', 'dead') },
    ],
    lesson: [
      'Every member comes to see a crash, with one probe per member and period. A member that is called dead may only be cut off.',
      '每个成员每周期只需发起一次探测，最终都会发现崩溃。但被判定死亡的成员也可能只是被隔离了。',
    ],
  },
]
