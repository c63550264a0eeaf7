/**
 * The tour of Raft: an election, the loss of a leader, and a partition.
 */
import type { Experiment, Move } from '../../world/experiment.ts'
import { happened, isBroken, joinAll, lastNote, linksBetween } from '../../world/goals.ts'
import { type Action, alive, countReachable, type Scene } from '../../world/scene.ts'
import { leaders, majority, type RaftView, voters } from './member.ts'

type RaftScene = Scene<RaftView>

const leaderOf = (scene: RaftScene): string => leaders(scene)[0]?.id ?? ''
const hasLeader = (scene: RaftScene): boolean =>
  leaders(scene).some(({ id }) => countReachable(scene, id) >= majority)
const write = (scene: RaftScene): Action[] => [['write', leaderOf(scene)]]
const allAgree = ({ members }: RaftScene): boolean =>
  new Set(members.flatMap(({ view }) => [view.commit, view.log.length])).size === 1

/** Clockwise from the leader. */
function fromLeader(scene: RaftScene): string[] {
  const at = voters.indexOf(leaderOf(scene))
  return [...voters.slice(at), ...voters.slice(0, at)]
}

function split(scene: RaftScene, size: number): Action {
  const ids = fromLeader(scene)
  return ['cut', linksBetween(ids.slice(0, size), ids.slice(size)).join('.')]
}

export const tour: Experiment<RaftView>['tour'] = [
  {
    title: ['One member has to lead', '总得有人领头'],
    story: [
      'Five members keep one log, and only a leader may add to it. The ring around each is its election timeout. The first to run out asks the others.',
      '五个成员共同维护一份日志，只有领导者才能追加内容。每个成员外圈的圆环是它的选举超时，谁先耗尽，谁就去询问其他成员。',
    ],
    goals: [
      {
        text: ['A member wants votes', '有成员请求投票'],
        isMet: (scene) => happened(scene, 'candidate'),
      },
      { text: ['Three of five say yes: it leads', '五票得三票，它成为领导者'], isMet: hasLeader },
    ],
    lesson: [
      'Two majorities always share a member, and each member votes once in a term. So a term never has two leaders.',
      '任意两个多数派至少有一个共同成员，而每个成员在一个任期内只投一票。所以一个任期内绝不会有两个领导者。',
    ],
  },
  {
    title: ['Take the leader away', '没有了领导者会怎样'],
    story: [
      'Write something to the leader. It is committed as soon as three have it on disk. Then kill the leader, and see who notices.',
      '向领导者写入一点内容，三个成员都落盘之后，它就被提交。然后终止领导者，看看谁先发现。',
    ],
    goals: [
      {
        text: ['Write to the leader: it is committed', '向领导者写入，并得到提交'],
        help: write,
        isMet: (scene) => happened(scene, 'committed'),
      },
      {
        text: ['Kill the leader', '终止领导者'],
        help: (scene) => [['kill', leaderOf(scene)]],
        isMet: (scene) => happened(scene, 'kill') && !hasLeader(scene),
      },
      { text: ['Another leads, in a new term', '新的任期，新的领导者'], isMet: hasLeader },
      {
        text: ['Start the old one again: it catches up', '重新启动旧领导者，它会追上进度'],
        help: () => voters.map((id) => ['start', id]),
        isMet: (scene) => alive(scene).length === voters.length && allAgree(scene),
      },
    ],
    lesson: [
      'What was committed is still there. No member votes for a log that is behind its own, so the winner has it.',
      '已提交的内容还在。没有成员会投票给日志比自己旧的候选人，所以当选者一定拥有这些内容。',
    ],
  },
  {
    title: ['Two sides, one truth', '一分为二，真相只有一个'],
    story: [
      'Draw a line that leaves the leader with one other at most. It still believes that it leads. Write to both sides, then join them.',
      '画一条线，让领导者那边最多只剩一个同伴。它仍以为自己是领导者。向两边各写入一次，然后恢复连接。',
    ],
    goals: [
      {
        text: ['Cut the leader off from the majority', '把领导者与多数派隔开'],
        help: (scene) => [split(scene, 2)],
        isMet: (scene) => scene.cuts.length > 0 && !hasLeader(scene),
      },
      {
        text: ['Write to it: it cannot commit', '向它写入：无法提交'],
        help: write,
        isMet: (scene) => happened(scene, 'write'),
      },
      { text: ['The majority elects a leader', '多数派选出新的领导者'], isMet: hasLeader },
      {
        text: ['Write to the new leader: committed', '向新领导者写入：得到提交'],
        help: write,
        isMet: (scene) => happened(scene, 'committed'),
      },
      {
        text: ['Join all links: the logs agree', '恢复所有连接：日志一致'],
        help: joinAll,
        isMet: (scene) => scene.cuts.length === 0 && allAgree(scene),
      },
    ],
    lesson: [
      'What was committed stays, through any kill and any cut. What was not committed was never promised. It rests on disks that keep what they wrote.',
      '已提交的内容不会丢失，无论哪个成员崩溃、哪条连接断开。未提交的内容从来就没有承诺过。前提是磁盘不会丢掉已写入的数据。',
    ],
  },
]

/** Three members commit an entry. Two of them die, and the third loses its disk. */
export const counterexample: readonly Move<RaftView>[] = [
  { isMet: (scene) => hasLeader(scene) && allAgree(scene) },
  {
    help: (scene) => [split(scene, 3), ...write(scene)],
    isMet: (scene) => lastNote(scene, 'committed') !== undefined,
  },
  {
    help(scene) {
      const holders = fromLeader(scene).slice(0, 3)
      const last = holders.at(-1) ?? ''
      return [
        ...holders.map((id): Action => ['kill', id]),
        ['wipe', last],
        ['start', last],
        ...joinAll(scene),
      ]
    },
    isMet: isBroken,
  },
]
