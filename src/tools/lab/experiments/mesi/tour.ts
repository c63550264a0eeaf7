/**
 * The tour of MESI: an owner, several readers, and an invalidation that cannot be delivered.
 */
import type { Experiment, Move } from '../../world/experiment.ts'
import { cut, happened, isBroken, joinAll, request } from '../../world/goals.ts'
import { viewOf } from '../../world/scene.ts'
import type { MesiView } from './member.ts'

export const tour: Experiment<MesiView>['tour'] = [
  {
    title: ['Alone, it costs nothing', '独占时毫无开销'],
    story: [
      'Three caches share one key, and the directory d knows who has it. The first reader gets it exclusively.',
      '三个缓存共用一个键，目录 d 记录着谁持有它。第一个读取者会独占它。',
    ],
    goals: [
      request(['read', 'a'], 'got', ['Read at a: Exclusive', '在 a 读取：独占（E）']),
      request(['write', 'a'], 'written', [
        'Write at a: Modified, at once',
        '在 a 写入：立即变为已修改（M）',
      ]),
    ],
    lesson: [
      'The write needed no message. No other cache has a copy, so none has to hear of it.',
      '这次写入不需要任何消息。别的缓存没有副本，也就无需通知。',
    ],
  },
  {
    title: ['Many readers, or one writer', '多个读者，或一个写者'],
    story: [
      'For another reader, the directory recalls the value from its owner. For a writer, it first invalidates all other copies.',
      '有新的读者时，目录向所有者召回最新的值。有写者时，目录先让其他所有副本失效。',
    ],
    goals: [
      request(['read', 'b'], 'got', ['Read at b: Shared', '在 b 读取：共享（S）']),
      request(['write', 'c'], 'written', [
        'Write at c: the others are Invalid',
        '在 c 写入：其余缓存失效（I）',
      ]),
    ],
    lesson: [
      'The write waited until the last old copy was gone. So no cache can answer with the old value.',
      '写入一直等到最后一个旧副本失效才进行，所以没有缓存会返回旧值。',
    ],
  },
  {
    title: ['A cache that cannot hear', '听不到通知的缓存'],
    story: [
      'An invalidation does not cross a cut. So a cache uses its copy only while its lease lasts, and a writer waits that long.',
      '失效通知穿不过断开的连接。所以缓存只在租约有效时使用副本，而写者会等到租约结束。',
    ],
    goals: [
      request(['read', 'a'], 'got', ['Read at a', '在 a 读取']),
      cut(['ad'], ['Cut a off', '隔离 a']),
      request(['write', 'b'], 'written', [
        'Write at b: it waits out the lease',
        '在 b 写入：等待租约到期',
      ]),
      {
        text: ['Join, and read at a: the new value', '恢复连接并在 a 读取：得到新值'],
        help: (scene) => [...joinAll(scene), ['read', 'a']],
        isMet: (scene) => happened(scene, 'got', 'a'),
      },
    ],
    lesson: [
      'A read gives the last value that was written, or nothing. Across a cut that rests on leases, and so on clocks that run at nearly the same speed.',
      '读到的要么是最后写入的值，要么是空值。连接断开时，这依赖于租约，因而要求各时钟的快慢基本一致。',
    ],
  },
]

/** A cache with a slow clock uses a lease that has expired at the directory. */
export const counterexample: readonly Move<MesiView>[] = [
  { help: () => [['write', 'a']], isMet: (scene) => viewOf(scene, 'a').state === 'M' },
  cut(['ad']),
  {
    help: () => [
      ['slow', 'a'],
      ['write', 'b'],
    ],
    isMet: isBroken,
  },
  { help: () => [['read', 'a']], isMet: isBroken },
]
