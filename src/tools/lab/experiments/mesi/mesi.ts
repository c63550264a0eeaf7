/**
 * MESI in the Lab: three caches and their directory. Colour is the value.
 */
import type { MesiMessage } from '../../../../core/protocols/mesi/types.ts'
import type { Fill, Text } from '../../world/appearance.ts'
import type { Experiment } from '../../world/experiment.ts'
import { lastNote, linksBetween } from '../../world/goals.ts'
import { hueOf } from '../../world/layout.ts'
import { alive, type MemberState, type Scene } from '../../world/scene.ts'
import { cacheMember, caches, directoryMember, type MesiView } from './member.ts'
import { counterexample, tour } from './tour.ts'

const states: Readonly<Record<MesiView['state'], { readonly word: Text; readonly fill: Fill }>> = {
  M: { word: ['Modified', '已修改（M）'], fill: 'solid' },
  E: { word: ['Exclusive', '独占（E）'], fill: 'solid' },
  S: { word: ['Shared', '共享（S）'], fill: 'plain' },
  I: { word: ['Invalid', '失效（I）'], fill: 'dashed' },
  expired: { word: ['lease expired', '租约已到期'], fill: 'dashed' },
  directory: { word: ['directory', '目录'], fill: 'plain' },
}

const holdersOf = (scene: Scene<MesiView>): MemberState<MesiView>[] =>
  alive(scene).filter(({ view }) => 'MES'.includes(view.state))

export const mesi: Experiment<MesiView, MesiMessage<string>> = {
  id: 'mesi',
  name: ['MESI', 'MESI'],
  about: [
    'Caches answer from their own memory, and never with an old value.',
    '缓存直接从自己的内存作答，却不会返回旧值。',
  ],
  source: 'src/core/protocols/mesi',
  setup: [
    'Leases last 480 ms. A restarted directory waits that long; in production a lock decides who is the directory.',
    '租约为 480 ms。目录重启后会先等待这么久；生产环境中由锁来决定谁是目录。',
  ],
  places: { a: [70, 280], b: [220, 300], c: [370, 280], d: [220, 64] },
  links: linksBetween('d', caches),
  slowdown: 24,
  requests: [
    { verb: 'write', label: ['Write', '写入'], hasValue: true, members: caches },
    { verb: 'read', label: ['Read', '读取'], members: caches },
  ],
  legend: [
    ['?', ['request', '请求']],
    ['!', ['recall', '召回']],
    ['A', ['value', '值']],
    ['yes', ['granted, released', '授予、释放']],
    ['beat', ['lease', '续租']],
  ],
  tour,
  counterexample: { fault: 'slow', moves: counterexample },
  start: (context) => (context.id === 'd' ? directoryMember : cacheMember)(context),
  style: ({ state, value }) => ({
    ...states[state],
    hue: state === 'expired' ? 'warn' : hueOf(value),
  }),
  shape(message) {
    const valueShape = (value: string | undefined) => ({ sign: value ?? 'yes', hue: hueOf(value) })
    if (message.kind === 'grant') return valueShape(message.value)
    if (message.kind === 'release') return valueShape(message.modified?.value)
    const signs: Readonly<Record<string, string>> = { acquire: '?', recall: '!', renew: 'beat' }
    return { sign: signs[message.kind] ?? 'echo', hue: 0 }
  },
  headline(scene) {
    const waiter = alive(scene).find(({ view }) => view.isAsking)?.id
    if (waiter) return [`${waiter} waits for the directory`, `${waiter} 正在等待目录`]
    const holders = holdersOf(scene)
    const ids = holders.map(({ id }) => id)
    if (ids.length === 0) return ['No cache has the key', '没有缓存持有这个键']
    if (holders.every(({ view }) => view.state === 'S'))
      return [
        `${ids.join(' and ')} may read, and no cache may write`,
        `${ids.join(' 和 ')} 可以读，谁都不能写`,
      ]
    return [`The key is owned by ${ids.join(' and ')}`, `这个键归 ${ids.join(' 和 ')} 所有`]
  },
  table: ({ members }) => ({
    columns: [
      ['State', '状态'],
      ['Value', '值'],
    ],
    rows: members.map(({ id, view: { state, value } }) => [
      id,
      states[state].word,
      value ? { chips: [{ label: value, hue: hueOf(value), fill: states[state].fill }] } : '–',
    ]),
    caption: [
      'While a cache owns the key, the value at the directory may be old.',
      '当某个缓存独占这个键时，目录里的值可能是旧的。',
    ],
  }),
  invariants: [
    {
      name: ['A read gives the last value written, or nothing', '读到的是最后写入的值，或者空值'],
      violation(scene) {
        const read = lastNote(scene, 'got')
        if (!read?.value) return undefined
        const last = scene.notes
          .slice(0, scene.notes.lastIndexOf(read))
          .findLast(({ kind }) => kind === 'written')?.value
        return read.value === last
          ? undefined
          : [
              `${read.who} read ${read.value} after ${last} was written.`,
              `写入 ${last} 之后，${read.who} 却读到了 ${read.value}。`,
            ]
      },
    },
    {
      name: ['One writer, or any number of readers', '一个写者，或任意多个读者'],
      violation(scene) {
        // The view of a paused cache does not show yet that its lease is over.
        const holders = holdersOf(scene).filter(({ wakeAtMs }) => wakeAtMs > scene.atMs)
        const owner =
          holders.length > 1 ? holders.find(({ view }) => view.state !== 'S') : undefined
        return (
          owner && [
            `${owner.id} owns the key while another cache has it.`,
            `${owner.id} 独占这个键的同时，另一个缓存也持有它。`,
          ]
        )
      },
    },
  ],
}
