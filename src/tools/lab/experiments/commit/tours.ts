/**
 * The tours of two-phase commit, which blocks, and three-phase commit, which loses atomicity in a partition.
 */

import type { Text } from '../../world/appearance.ts'
import type { Experiment, Goal, Move } from '../../world/experiment.ts'
import { cut, happened, isBroken, kill, lastNote, restart, wipe } from '../../world/goals.ts'
import { type Scene, viewOf } from '../../world/scene.ts'
import type { CommitView, Stage } from './servers.ts'

type CommitScene = Scene<CommitView>

/** The stage of the last transfer at this member. */
export const stageAt = (scene: CommitScene, id: string): Stage | undefined =>
  viewOf(scene, id).stages[lastNote(scene, 'transfer')?.value ?? '']

const reached = (ids: string, stage: Stage) => (scene: CommitScene) =>
  [...ids].every((id) => stageAt(scene, id) === stage)

function transferUntil(ids: string, stage: Stage, text: Text): Goal<CommitView> {
  return {
    text,
    help: () => [['transfer', 'p']],
    isMet: (scene) => happened(scene, 'transfer') && reached(ids, stage)(scene),
  }
}

const prepared = transferUntil('ab', 'prepared', [
  'Transfer at p: a and b prepare',
  '在 p 转账：a 和 b 准备就绪',
])
const preCommitted = transferUntil('a', 'pre-committed', [
  'Transfer at p, until a pre-commits',
  '在 p 转账，直到 a 预提交',
])
const committed: Goal<CommitView> = {
  text: ['Both commit', '两边都提交'],
  isMet: (scene) => reached('ab', 'committed')(scene) && stageAt(scene, 'p') === undefined,
}
const killLog = kill('l', ['Kill the log l', '终止日志 l'])

export const twoPhaseTour: Experiment<CommitView>['tour'] = [
  {
    title: ['Vote, then decide', '先投票，再决定'],
    story: [
      'Move 10 from database a to database b. Each prepares: it locks the account and promises that it can commit. The coordinator then writes its decision to the log.',
      '从数据库 a 向数据库 b 转账 10。两边先做准备：锁住账户，并保证自己能够提交。然后协调者把决定写入日志。',
    ],
    goals: [
      prepared,
      { text: ['The log has the decision', '决定写入日志'], isMet: reached('l', 'committed') },
      committed,
    ],
    lesson: [
      'One write to the log decides the transfer. All that follows only tells the databases.',
      '对日志的一次写入就决定了这笔转账，之后的一切只是通知数据库。',
    ],
  },
  {
    title: ['The coordinator dies', '协调者崩溃了'],
    story: [
      'Kill p after the decision is in the log, and before any database has heard it. q runs the same program.',
      '在决定已写入日志、但数据库还不知道的时候终止 p。q 运行着同样的程序。',
    ],
    goals: [
      transferUntil('l', 'committed', [
        'Transfer at p, until the log has the decision',
        '在 p 转账，直到决定写入日志',
      ]),
      kill('p'),
      {
        text: ['q reads the log and commits both', 'q 读取日志，提交两边'],
        isMet: reached('ab', 'committed'),
      },
      restart('p'),
    ],
    lesson: [
      'The decision outlives its coordinator. Any process that reaches the log can finish the work.',
      '协调者不在了，决定还在。任何能访问日志的进程都可以把事情做完。',
    ],
  },
  {
    title: ['The price is waiting', '代价是等待'],
    story: [
      'Now lose the log too. The databases have promised to commit if asked, and q cannot know what was decided.',
      '这次连日志也一起失去。数据库已经保证随时可以提交，而 q 无从知道决定是什么。',
    ],
    goals: [
      prepared,
      kill('p'),
      killLog,
      {
        text: ['A second later both are still locked', '一秒之后，两边仍被锁住'],
        isMet: (scene) =>
          scene.atMs >= scene.progress.sinceMs + 1_000 && reached('ab', 'prepared')(scene),
      },
      {
        text: ['Start l: no decision, so both roll back', '启动 l：没有决定，两边回滚'],
        help: () => [['start', 'l']],
        isMet: reached('ab', 'rolled-back'),
      },
    ],
    lesson: [
      'All databases commit, or none does. While the log is unavailable, prepared databases wait and keep their locks.',
      '所有数据库要么都提交，要么都不提交。日志无法访问时，已准备的数据库只能持锁等待。',
    ],
  },
]

/** A database loses its prepared branch after the other one has committed. */
export const lostBranch: readonly Move<CommitView>[] = [
  { help: () => [['transfer', 'p']], isMet: reached('l', 'committed') },
  cut(['bp']),
  { isMet: reached('a', 'committed') },
  kill('p'),
  wipe('b'),
  { isMet: isBroken },
]

export const threePhaseTour: Experiment<CommitView>['tour'] = [
  {
    title: ['One phase more', '多一个阶段'],
    story: [
      'Move 10 from database a to database b. Between the vote and the commit, each database notes that all have voted yes.',
      '从数据库 a 向数据库 b 转账 10。在投票和提交之间，每个数据库都记下“所有人都已同意”。',
    ],
    goals: [
      prepared,
      { text: ['Both pre-commit', '两边都预提交'], isMet: reached('ab', 'pre-committed') },
      committed,
    ],
    lesson: [
      'The databases now know the result of the vote before any of them commits.',
      '现在，在任何一方提交之前，数据库就已经知道投票结果了。',
    ],
  },
  {
    title: ['No waiting for the log', '不必等待日志'],
    story: [
      'Kill the coordinator and the log in the middle of a transfer. Two-phase commit would keep its locks until the log is back.',
      '在转账途中终止协调者和日志。换作两阶段提交，锁会一直保持到日志恢复。',
    ],
    goals: [
      preCommitted,
      kill('p'),
      killLog,
      {
        text: ['q asks the databases and commits both', 'q 询问数据库，提交两边'],
        isMet: reached('ab', 'committed'),
      },
    ],
    lesson: [
      'The first database that answers decides: commit if it has pre-committed, and roll back if not. A silent one counts as dead.',
      '由第一个应答的数据库说了算：已预提交就提交，否则回滚。不应答的数据库被当作已经崩溃。',
    ],
  },
  {
    title: ['Silent is not dead', '沉默不等于崩溃'],
    story: [
      'Split the network when only a has pre-committed. Each side takes the other for dead. Watch the balances.',
      '在只有 a 完成预提交时切开网络。两边都以为对方已经崩溃。注意看余额。',
    ],
    goals: [
      restart('l'),
      restart('p'),
      preCommitted,
      cut(['aq', 'bp', 'lq'], ['Draw a line that cuts off q and b', '画一条线，把 q 和 b 隔开']),
      { text: ['a commits, and b rolls back', 'a 提交了，b 却回滚了'], isMet: isBroken },
    ],
    lesson: [
      'It frees its locks without the coordinator or the log, but it is atomic only if the network never splits. Here it split, and 10 are lost.',
      '即使没有协调者和日志，它也能释放锁；但只有在网络永不分区时才是原子的。这里网络分区了，于是丢了 10。',
    ],
  },
]
