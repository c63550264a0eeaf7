/**
 * The tour of the distributed hash table: a write, a lookup over several hops, and the repair of a lost copy.
 */

import type { Text } from '../../world/appearance.ts'
import type { Experiment, Goal } from '../../world/experiment.ts'
import { happened, kill } from '../../world/goals.ts'
import { alive, type Scene } from '../../world/scene.ts'
import { group, holdersOf, type TableView } from './member.ts'

/** Members that have neither the value nor the closest member as a contact. */
function distantMembers(scene: Scene<TableView>): readonly string[] {
  return alive(scene).flatMap(({ id, view }) =>
    view.value || view.contacts.includes('j') ? [] : id,
  )
}

function read(text: Text): Goal<TableView> {
  return {
    text,
    help: (scene) => [['read', distantMembers(scene)[0] ?? 'a']],
    isMet: (scene) => happened(scene, 'got'),
  }
}

export const tour: Experiment<TableView>['tour'] = [
  {
    title: ['The closest keep it', '谁近谁保存'],
    story: [
      'Members and keys have ids, and the distance of two ids is their XOR. Our key has the id 1110. Its value belongs on the two closest members.',
      '成员和键都有 ID，两个 ID 的距离是它们的异或值。我们的键的 ID 是 1110，它的值应由最近的两个成员保存。',
    ],
    goals: [
      {
        text: ['The members find their contacts', '成员们找到各自的联系人'],
        isMet: (scene) => group.every((id) => happened(scene, 'joined', id)),
      },
      {
        text: ['Write at any member: two keep it', '在任意成员写入：两个成员保存它'],
        help: () => [['write', 'c']],
        isMet: (scene) => happened(scene, 'stored') && holdersOf(scene).join() === 'j,h',
      },
    ],
    lesson: [
      'No directory says where a value is. The id of its key does.',
      '没有目录记录值在哪里，键的 ID 本身就指明了位置。',
    ],
  },
  {
    title: ['Ask the way', '一路问过去'],
    story: [
      'A member knows its neighbours, and only two members in the far half. It asks the closest that it knows, and they name closer ones.',
      '成员认识自己的近邻，而在较远的那一半里只认识两个。它询问已知最近的成员，对方再告诉它更近的。',
    ],
    goals: [read(['Read at a member that does not know j', '在不认识 j 的成员上读取'])],
    lesson: [
      'Each hop gets at least one more leading bit right. So a lookup among n members takes about log n hops.',
      '每一跳至少多对上一个前导位，所以在 n 个成员中查找大约只需 log n 跳。',
    ],
  },
  {
    title: ['Lose a copy', '失去一个副本'],
    story: [
      'Kill the closest member. Lookups go around it. When the other holder notices, it makes a new copy.',
      '终止最近的成员。查找会绕过它；另一个持有者察觉之后，会再复制一份。',
    ],
    goals: [
      kill('j'),
      read(['Read again: the value is found', '再读一次：仍能找到值']),
      {
        text: ['There are two copies again', '副本恢复为两个'],
        isMet: (scene) => holdersOf(scene).slice(0, 2).join() === 'h,i',
      },
    ],
    lesson: [
      'A read gives the newest value among the closest members that answer, and lost copies are made again. The sides of a network partition do not agree.',
      '读取返回有应答的最近成员中最新的值，丢失的副本会被补上。但网络分区时，两边并不保证一致。',
    ],
  },
]
