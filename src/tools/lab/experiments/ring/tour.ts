/**
 * The tour of the hash ring: a key is routed, a server joins, and one leaves.
 */
import type { Experiment } from '../../world/experiment.ts'
import { happened, kill } from '../../world/goals.ts'
import { viewOf } from '../../world/scene.ts'
import type { RingView } from './member.ts'

export const tour: Experiment<RingView>['tour'] = [
  {
    title: ['Every key has its place', '每个键都有自己的位置'],
    story: [
      'Each dot is a key, at the place of its hash. Each server has 160 points on the same circle, and a key belongs to the next point clockwise.',
      '每个圆点是一个键，位置由它的哈希值决定。每台服务器在同一个圆上有 160 个虚拟节点，键属于顺时针方向的下一个。',
    ],
    goals: [
      {
        text: ['Route a key at r: its owner serves it', '在 r 路由一个键：由它的所有者处理'],
        help: () => [['route', 'r']],
        isMet: (scene) => happened(scene, 'served'),
      },
    ],
    lesson: [
      'The router asked no server. The names of the servers are all that it needs to compute the owner.',
      '路由器没有询问任何人。只要知道服务器的名字，就能算出所有者。',
    ],
  },
  {
    title: ['Add a server', '增加一台服务器'],
    story: [
      'Four servers become five. With "hash modulo n", about four keys in five would change their owner. Watch how many do here.',
      '服务器从四台变为五台。如果用“哈希取模”，约五分之四的键要更换所有者。看看这里有多少。',
    ],
    goals: [
      {
        text: ['Start e: it gets its share', '启动 e：它分到自己的一份'],
        help: () => [['start', 'e']],
        isMet: (scene) => viewOf(scene, 'r').now.nodes.includes('e'),
      },
    ],
    lesson: [
      'On average one key in five moves, and every one of them moves to the new server.',
      '平均只有五分之一的键迁移，而且全都迁往新服务器。',
    ],
  },
  {
    title: ['Lose a server', '失去一台服务器'],
    story: [
      'When heartbeats stop, the router takes the server out of the ring. Its points lie all around the circle, so the others share its keys.',
      '心跳停止后，路由器把这台服务器移出环。它的虚拟节点遍布整个圆，所以它的键由其余服务器分担。',
    ],
    goals: [
      kill('b'),
      {
        text: ['The keys of b find new owners', 'b 的键找到新的所有者'],
        isMet: (scene) => !viewOf(scene, 'r').now.nodes.includes('b'),
      },
    ],
    lesson: [
      'A key moves only from a server that leaves or to a server that joins. All other keys stay. The ring names owners; it copies no data.',
      '键只会从离开的服务器迁出，或迁往新加入的服务器，其余的键原地不动。哈希环只指定所有者，不负责复制数据。',
    ],
  },
]
