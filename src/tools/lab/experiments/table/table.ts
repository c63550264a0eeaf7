/**
 * Kademlia in the Lab: ten members and one key. Colour is the value.
 */
import type { KademliaMessage } from '../../../../core/protocols/kademlia/types.ts'
import type { Experiment } from '../../world/experiment.ts'
import { lastNote } from '../../world/goals.ts'
import { circleOf, hueOf } from '../../world/layout.ts'
import { bitsOf, distanceOf, group, holdersOf, type TableView, tableMember } from './member.ts'
import { tour } from './tour.ts'

export const table: Experiment<TableView, KademliaMessage> = {
  id: 'table',
  name: ['Hash table', '分布式哈希表'],
  about: [
    'Each member has only a few contacts, and still finds any key in a few hops.',
    '每个成员只有少数联系人，却能在几跳之内找到任何键。',
  ],
  source: 'src/core/protocols/kademlia',
  setup: [
    'Kademlia with two copies and buckets of two. The Lab assigns ids of four bits, where production hashes names to 32.',
    'Kademlia，两个副本，每个桶两个联系人。实验室指定 4 位 ID，生产环境则把名字哈希成 32 位。',
  ],
  places: circleOf(group, 152),
  slowdown: 24,
  requests: [
    { verb: 'write', label: ['Write', '写入'], hasValue: true },
    { verb: 'read', label: ['Read', '读取'] },
  ],
  legend: [
    ['?', ['find the key', '查找键']],
    ['A', ['value', '值']],
    ['beat', ['find contacts', '查找联系人']],
    ['echo', ['answer', '应答']],
  ],
  tour,
  start: tableMember,
  style: ({ id, value }) => ({
    word: [bitsOf(id), bitsOf(id)],
    hue: hueOf(value),
    fill: value ? 'solid' : 'plain',
  }),
  shape({ body }) {
    if (body.type === 'store') return { sign: body.copy.value, hue: hueOf(body.copy.value) }
    if (body.type === 'reply') return { sign: body.value ?? 'echo', hue: hueOf(body.value) }
    return 'key' in body ? { sign: '?', hue: 2 } : { sign: 'beat', hue: 0 }
  },
  headline(scene) {
    const last = scene.notes.at(-1)
    if (last?.kind === 'got' || last?.kind === 'missed') return last.text
    if (last?.kind === 'read' || last?.kind === 'write')
      return [
        `${last.who} looks for the members closest to 1110`,
        `${last.who} 正在查找离 1110 最近的成员`,
      ]
    const holders = holdersOf(scene)
    if (holders.length === 0) return ['No member has the key 1110', '还没有成员保存键 1110']
    return [
      `The key 1110 is kept by ${holders.join(' and ')}`,
      `键 1110 由 ${holders.join(' 和 ')} 保存`,
    ]
  },
  table: ({ members }) => ({
    columns: [
      ['Distance', '距离'],
      ['Contacts', '联系人'],
      ['Value', '值'],
    ],
    rows: members.map(({ id, view: { contacts, value } }) => [
      id,
      String(distanceOf(id)),
      contacts.join(' '),
      value ? { chips: [{ label: value, hue: hueOf(value), fill: 'solid' }] } : '',
    ]),
    caption: [
      'The distance is the id of the member XOR 1110.',
      '距离是成员的 ID 与 1110 的异或值。',
    ],
  }),
  invariants: [
    {
      name: [
        'A read gives a value that was written, or none',
        '读到的要么是写入过的值，要么没有值',
      ],
      violation(scene) {
        const got = lastNote(scene, 'got')
        return scene.notes.some(({ kind, value }) => kind === 'write' && value === got?.value)
          ? undefined
          : got?.text
      },
    },
  ],
}
