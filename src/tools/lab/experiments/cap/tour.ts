/**
 * The tour of CAP: four readers of a partitioned keyspace, each with one consistency level fewer available than the previous
 * one.
 */

import type { Text } from '../../world/appearance.ts'
import type { Experiment, Goal } from '../../world/experiment.ts'
import { cut, happened, joinAll, linksBetween, request } from '../../world/goals.ts'
import { type Scene, viewOf } from '../../world/scene.ts'
import { type CapView, replicas, waiting } from './member.ts'

export const replicasAgree = (scene: Scene<CapView>): boolean =>
  new Set(replicas.map((id) => viewOf(scene, id).value)).size === 1

function read(id: string, text: Text): Goal<CapView> {
  return {
    text,
    help: () => [['read', id]],
    isMet: (scene) =>
      happened(scene, 'read', id) && !Object.values(viewOf(scene, id).answers).includes(waiting),
  }
}

const toLarge = linksBetween('uv', 'ab')
const toSmall = linksBetween('uv', 'c')

export const tour: Experiment<CapView>['tour'] = [
  {
    title: ['No split, no choice', '不分区，就不必取舍'],
    story: [
      'a, b and c each keep a copy of the key x; u and v are clients. One read asks at all four consistencies.',
      'a、b、c 各保存键 x 的一个副本，u 和 v 是客户端。一次读取会同时按四种一致性发问。',
    ],
    goals: [
      {
        text: ['Write x: all copies get it', '写入 x：所有副本都收到'],
        help: () => [['write', 'a']],
        isMet: (scene) => happened(scene, 'written x') && replicasAgree(scene),
      },
      read('c', ['Read at c: four equal answers', '在 c 读取：四个答案相同']),
    ],
    lesson: [
      'Three answers came at once, from the local copy. The linearizable one took a round trip to a majority.',
      '三个答案立刻来自本地副本，线性一致的那个则要与多数派往返一次。',
    ],
  },
  {
    title: ['Old, or unavailable', '要么过时，要么不可用'],
    story: [
      'Cut c off, and change x on the large side. c cannot know whether it has missed anything.',
      '隔离 c，然后在多数派一边修改 x。c 无法知道自己是否错过了什么。',
    ],
    goals: [
      cut(linksBetween('c', 'abuv'), ['Cut c off', '隔离 c']),
      request(['write', 'u'], 'written x', ['Write x at u', '在 u 写入 x']),
      request(['other', 'v'], 'written y', ['Write another key, y, at v', '在 v 写入另一个键 y']),
      read('a', ['Read at a: all is new', '在 a 读取：全是新值']),
      read('c', ['Read at c: linearizable refuses', '在 c 读取：线性一致拒绝回答']),
    ],
    lesson: [
      'That is the CAP theorem. The small side can answer or be sure, and cannot do both.',
      '这就是 CAP 定理：少数派一边要么作答，要么保证最新，二者不可兼得。',
    ],
  },
  {
    title: ['It depends on who asks', '答案取决于谁在问'],
    story: [
      'Client u has written x, and client v has written y. Now both reach only c, which has seen neither write.',
      '现在客户端只能联系到 c。u 写过 x，v 写过 y，而 c 对此一无所知。',
    ],
    goals: [
      {
        text: ['Move u and v to the side of c', '把 u 和 v 移到 c 那一边'],
        help: () => [
          ['cut', toLarge.join('.')],
          ['join', toSmall.join('.')],
        ],
        isMet: ({ cuts }) =>
          toLarge.every((link) => cuts.includes(link)) &&
          !toSmall.some((link) => cuts.includes(link)),
      },
      read('v', ['Read at v: causal refuses too', '在 v 读取：因果一致也拒绝']),
      read('u', ['Read at u: only eventual answers', '在 u 读取：只有最终一致作答']),
      {
        text: ['Join all links: the copies agree', '恢复所有连接：副本一致'],
        help: joinAll,
        isMet: replicasAgree,
      },
    ],
    lesson: [
      'Linearizable is never old. Causal is never behind anything that you have seen or written, and session keeps that for each key. Eventual answers from any copy, and copies converge.',
      '线性一致绝不过时。因果一致不会落后于你见过或写过的任何内容，会话一致则对每个键分别保证这一点。最终一致有副本就能作答，而副本终将收敛。',
    ],
  },
]
