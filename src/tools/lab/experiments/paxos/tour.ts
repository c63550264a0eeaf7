/**
 * The tour of Paxos: a value is chosen, its proposer dies, and later proposers can only confirm it.
 */
import type { Experiment, Move } from '../../world/experiment.ts'
import { cut, happened, isBroken, kill, request, restart, wipe } from '../../world/goals.ts'
import { viewOf } from '../../world/scene.ts'
import type { PaxosView } from './member.ts'

export const tour: Experiment<PaxosView>['tour'] = [
  {
    title: ['Ask first, then propose', '先询问，再提议'],
    story: [
      'p and q propose; a, b and c accept. A proposer first collects promises for its ballot, and then sends its value. Two of three are enough.',
      'p 和 q 是提议者，a、b、c 是接受者。提议者先为自己的提案收集承诺，再发出它的值。三个中有两个同意就够了。',
    ],
    goals: [
      cut(['cp'], ['Cut the link between p and c', '切断 p 与 c 之间的连接']),
      {
        text: ['Propose at p: two promise', '在 p 提议：得到两个承诺'],
        help: () => [['propose', 'p']],
        isMet: (scene) => viewOf(scene, 'p').proposer?.phase.kind === 'accepting',
      },
      {
        text: ['Two accept the value', '两个接受者接受了这个值'],
        isMet: ({ members }) => members.filter(({ view }) => view.acceptor?.accepted).length >= 2,
      },
    ],
    lesson: [
      'A value is chosen at the moment when a majority has accepted it in one ballot, before any member knows that.',
      '多数派在同一个提案中接受某个值的那一刻，它就被选定了，哪怕还没有任何成员知道。',
    ],
  },
  {
    title: ['One witness is enough', '一个见证者就够了'],
    story: [
      'Kill the proposer before it hears the answer, and one of its acceptors too. Then let q propose something else.',
      '在提议者收到答复之前终止它，再终止一个接受者。然后让 q 提议另一个值。',
    ],
    goals: [
      kill('p'),
      kill('a'),
      request(['propose', 'q'], 'adopted', [
        'Propose at q: it adopts the old value',
        '在 q 提议：它改用原来的值',
      ]),
      {
        text: ['q learns what was chosen', 'q 得知被选定的值'],
        isMet: (scene) => happened(scene, 'learned', 'q'),
      },
    ],
    lesson: [
      'Every majority has a member that accepted the chosen value. Its promise carries that value, and the proposer must adopt it.',
      '任何多数派中都有成员接受过被选定的值。它的承诺会带上这个值，而提议者必须沿用。',
    ],
  },
  {
    title: ['Too late to change it', '想改也来不及了'],
    story: [
      'Bring both back. They remember only what is on their disks. Let p try again, with a new value and a higher ballot.',
      '让两者重新启动，它们只记得磁盘上的内容。让 p 用新的值和更大的编号再试一次。',
    ],
    goals: [
      restart('a'),
      restart('p'),
      request(['propose', 'p'], 'learned', [
        'Propose at p: the first value wins again',
        '在 p 提议：胜出的仍是最初的值',
      ]),
    ],
    lesson: [
      'At most one value is ever chosen. A later ballot can confirm it and never replace it, as long as acceptors keep their disks.',
      '最多只有一个值会被选定。只要接受者的磁盘还在，后来的提案就只能确认它，不能取代它。',
    ],
  },
]

/** The only acceptor that two majorities share loses its disk. */
export const counterexample: readonly Move<PaxosView>[] = [
  cut(['cp', 'aq']),
  { help: () => [['propose', 'p']], isMet: (scene) => viewOf(scene, 'p').learned !== undefined },
  wipe('b'),
  { help: () => [['propose', 'q']], isMet: isBroken },
]
