/**
 * Consistent hashing in the Lab: a router, five servers and 200 keys. Colour is the owner.
 */
import type { Experiment } from '../../world/experiment.ts'
import { linksBetween } from '../../world/goals.ts'
import { centre, circleOf, hueOf } from '../../world/layout.ts'
import { viewOf } from '../../world/scene.ts'
import {
  type Message,
  movedCount,
  type Placement,
  positions,
  type RingView,
  routerMember,
  serverMember,
  servers,
} from './member.ts'
import { tour } from './tour.ts'

const shareOf = ({ owners }: Placement, id: string): number =>
  owners.filter((owner) => owner === id).length

const byModulo = ({ nodes }: Placement): Placement => ({
  nodes,
  owners: positions.flatMap((position) => nodes[position % nodes.length] ?? []),
})

export const ring: Experiment<RingView, Message> = {
  id: 'ring',
  name: ['Hash ring', '哈希环'],
  about: [
    'Servers come and go, and most keys stay where they are.',
    '服务器来来去去，大多数键却留在原处。',
  ],
  source: 'src/features/services/hashing',
  setup: [
    'The ring sends no messages. The router and the heartbeats around it belong to the Lab.',
    '哈希环本身不发消息。外围的路由器和心跳由实验室提供。',
  ],
  places: { r: centre, ...circleOf(servers, 104) },
  links: linksBetween('r', servers),
  absent: ['e'],
  slowdown: 24,
  requests: [
    { verb: 'route', label: ['Route a key', '路由一个键'], hasValue: true, members: ['r'] },
  ],
  legend: [
    ['A', ['key', '键']],
    ['beat', ['heartbeat', '心跳']],
  ],
  tour,
  start: (context) => (context.id === 'r' ? routerMember : serverMember)(context),
  style: ({ id }) =>
    id === 'r'
      ? { word: ['router', '路由器'], hue: 0, fill: 'plain' }
      : { word: ['server', '服务器'], hue: hueOf(id), fill: 'solid' },
  shape: ({ server, key }) => ({ sign: key ?? 'beat', hue: hueOf(server) }),
  dial(scene) {
    const { now, before } = viewOf(scene, 'r')
    return positions.map((position, key) => ({
      turn: position / 2 ** 32,
      hue: hueOf(now.owners[key]),
      isMarked: now.owners[key] !== before.owners[key],
    }))
  },
  headline(scene) {
    const { now, before } = viewOf(scene, 'r')
    const count = now.nodes.length
    const all = positions.length
    if (count === 0) return ['The router hears no server', '路由器联系不到任何服务器']
    if (now === before)
      return [`${count} servers share ${all} keys`, `${count} 台服务器分担 ${all} 个键`]
    const moved = movedCount({ now, before })
    const naive = movedCount({ now: byModulo(now), before: byModulo(before) })
    return [
      `${moved} of ${all} keys moved; modulo would move ${naive}`,
      `${all} 个键中迁移了 ${moved} 个，取模则要迁移 ${naive} 个`,
    ]
  },
  table(scene) {
    const { now, before } = viewOf(scene, 'r')
    return {
      columns: [
        ['Keys', '键数'],
        ['Last change', '最近的变化'],
      ],
      rows: servers.map((id) => {
        const share = shareOf(now, id)
        const change = share - shareOf(before, id)
        return [
          id,
          { chips: [{ label: String(share), hue: hueOf(id), fill: share ? 'solid' : 'dashed' }] },
          change === 0 ? '–' : `${change > 0 ? '+' : '−'}${Math.abs(change)}`,
        ]
      }),
      caption: [
        'The outer dots are the keys that moved at the last change.',
        '外圈的圆点是最近一次变化中迁移的键。',
      ],
    }
  },
  invariants: [
    {
      name: ['No key moves between two servers that stay', '键不会在两台留下的服务器之间迁移'],
      violation(scene) {
        const { now, before } = viewOf(scene, 'r')
        const key = now.owners.findIndex((owner, at) => {
          const former = before.owners[at] ?? ''
          return owner !== former && now.nodes.includes(former) && before.nodes.includes(owner)
        })
        return key < 0 ? undefined : [`Key ${key} moved.`, `键 ${key} 迁移了。`]
      },
    },
  ],
}
