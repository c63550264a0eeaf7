/**
 * The tour of gossip: news spreads, a member recovers its state, and two sides of a partition merge.
 */
import type { Experiment, Goal } from '../../world/experiment.ts'
import { happened, joinAll, kill, linksBetween, restart } from '../../world/goals.ts'
import { countReachable, type Scene } from '../../world/scene.ts'
import { countStates, type GossipView, group } from './member.ts'

const allAgree = (scene: Scene<GossipView>): boolean => countStates(scene) === 1

const add = (id: string): Omit<Goal<GossipView>, 'text'> => ({
  help: () => [['add', id]],
  isMet: (scene) => happened(scene, 'add'),
})

export const tour: Experiment<GossipView>['tour'] = [
  {
    title: ['Tell one, and all know', '一传十，十传百'],
    story: [
      'Ten members share a set, and none of them leads. In each round, each calls one other at random, and the two exchange their news.',
      '十个成员共享一个集合，没有领导者。每一轮，每个成员随机联系另一个成员，互相交换新消息。',
    ],
    goals: [
      { text: ['Add an item at any member', '在任意成员上添加一个元素'], ...add('a') },
      { text: ['All ten have it', '十个成员都有了它'], isMet: allAgree },
    ],
    lesson: [
      'Each member that knows passes it on. So the number of rounds grows only with the logarithm of the group.',
      '每个知情的成员都会继续传播，所以所需轮数只随成员数的对数增长。',
    ],
  },
  {
    title: ['No member is special', '少了谁都可以'],
    story: [
      'The set is in memory only. Kill a member, add something without it, and start it again with nothing.',
      '集合只存在于内存中。终止一个成员，趁它不在时添加元素，再让它空着手重新启动。',
    ],
    goals: [
      kill('a'),
      { text: ['Add an item at another member', '在另一个成员上添加元素'], ...add('f') },
      { text: ['The other nine have it', '其余九个成员都有了它'], isMet: allAgree },
      restart('a'),
      { text: ['a gets everything back', 'a 找回了全部内容'], isMet: allAgree },
    ],
    lesson: [
      'Every call also compares a hash of the whole state, so any peer can repair what is missing. That is anti-entropy.',
      '每次联系还会比较整个状态的哈希值，所以任何成员都能补上缺失的内容。这就是反熵。',
    ],
  },
  {
    title: ['Both sides are right', '两边都没有错'],
    story: [
      'Draw a line through the group. Both sides go on taking writes, and for a while they differ.',
      '画一条线，把成员分成两组。两边都继续接受写入，状态暂时不同。',
    ],
    goals: [
      {
        text: ['Split the group', '把成员分成两组'],
        help: () => [['cut', linksBetween('abcde', 'fghij').join('.')]],
        isMet: (scene) =>
          scene.cuts.length > 0 && group.every((id) => countReachable(scene, id) < group.length),
      },
      { text: ['Add an item on one side', '在一边添加元素'], ...add('c') },
      { text: ['Add an item on the other side', '在另一边添加元素'], ...add('h') },
      {
        text: ['Each side agrees within itself', '两边各自达成一致'],
        isMet: (scene) => countStates(scene) <= 2,
      },
      {
        text: ['Join all links: the sets merge', '恢复所有连接：集合合并'],
        help: joinAll,
        isMet: allAgree,
      },
    ],
    lesson: [
      'Members that can talk come to the same state, in whatever order the news arrives. Until then a read may be old, and an item dies with its last holder.',
      '只要能互相通信，无论消息以什么顺序到达，成员最终都会一致。在此之前读到的可能是旧值；持有者全部崩溃的元素会丢失。',
    ],
  },
]
