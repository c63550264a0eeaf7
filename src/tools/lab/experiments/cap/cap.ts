/**
 * CAP in the Lab: a keyspace with three replicas and two clients, read at each consistency level.
 */
import type {
  Consistency,
  KeyspaceMessage,
  Stored,
} from '../../../../core/protocols/keyspace/types.ts'
import type { Text } from '../../world/appearance.ts'
import type { Cell, Experiment } from '../../world/experiment.ts'
import { linksBetween } from '../../world/goals.ts'
import { hueOf } from '../../world/layout.ts'
import { type Scene, viewOf } from '../../world/scene.ts'
import {
  type CapView,
  keyspaceMember,
  levelNames,
  levels,
  refused,
  replicas,
  waiting,
} from './member.ts'
import { replicasAgree, tour } from './tour.ts'

export const cap: Experiment<CapView, KeyspaceMessage, Stored> = {
  id: 'cap',
  name: ['CAP', 'CAP'],
  about: [
    'One keyspace is cut in two. See what each consistency still answers.',
    '把一个键空间一分为二，看看每种一致性还能回答什么。',
  ],
  source: 'src/core/protocols/keyspace',
  setup: [
    'Three copies, and a timeout of 480 ms. Writes of x are linearizable and need a majority. Writes of y are causal and need one copy.',
    '三个副本，超时 480 ms。对 x 的写入是线性一致的，需要多数派；对 y 的写入是因果一致的，一个副本即可。',
  ],
  places: { a: [60, 105], b: [60, 260], c: [385, 182], v: [250, 46], u: [250, 318] },
  links: ['ab', 'ac', 'bc', ...linksBetween('uv', replicas)],
  slowdown: 12,
  requests: [
    { verb: 'write', label: ['Write x', '写入 x'], hasValue: true },
    { verb: 'read', label: ['Read x', '读取 x'] },
    { verb: 'other', label: ['Write y', '写入 y'], hasValue: true },
  ],
  legend: [
    ['?', ['read', '读取']],
    ['A', ['value', '值']],
    ['yes', ['done', '完成']],
    ['beat', ['anti-entropy', '反熵']],
  ],
  tour,
  start: keyspaceMember,
  style({ isCopy, value }) {
    if (value) return { word: [`x = ${value}`, `x = ${value}`], hue: hueOf(value), fill: 'solid' }
    return { word: isCopy ? ['empty copy', '空副本'] : ['client', '客户端'], hue: 0, fill: 'plain' }
  },
  shape(message) {
    const valueShape = (value: string | null | undefined, fallback: string) => ({
      sign: value ?? fallback,
      hue: hueOf(value ?? ''),
    })
    const firstOf = (delta: Stored | undefined) => delta?.entries[0]?.[1][0]?.value
    if (message.type === 'ask') return valueShape(message.request.value, '?')
    if (message.type === 'answer')
      return valueShape(message.answer.values[0], message.answer.status === 'ok' ? 'yes' : 'no')
    if (message.type === 'sync') return valueShape(firstOf(message.push?.delta), 'beat')
    return valueShape(message.type === 'synced' ? firstOf(message.delta) : undefined, 'echo')
  },
  headline(scene) {
    const values = replicas.map((id) => viewOf(scene, id).value)
    const [a, b, c] = values.map((value) => value ?? '∅')
    if (!replicasAgree(scene))
      return [
        `The copies differ: x is ${a} at a, ${b} at b and ${c} at c`,
        `副本不一致：x 在 a 是 ${a}，在 b 是 ${b}，在 c 是 ${c}`,
      ]
    return values[0]
      ? [`All three copies have x = ${a}`, `三个副本都是 x = ${a}`]
      : ['Three copies wait for a write', '三个副本在等待写入']
  },
  table({ members }) {
    const readers = members.filter(
      ({ id, view }) => id !== 'b' || view.answers.eventual !== undefined,
    )
    return {
      columns: readers.map(({ id }): Text => [`at ${id}`, `在 ${id}`]),
      rows: levels.map((level) => [
        levelNames[level],
        ...readers.map(({ view }) => toCell(view.answers[level])),
      ]),
      caption: [
        'The answers to the last read of x at each member. ✕: unavailable.',
        '各成员最近一次读取 x 得到的答案。✕ 表示不可用。',
      ],
    }
  },
  invariants: [
    {
      name: [
        'A linearizable read sees every confirmed write',
        '线性一致的读取能看到所有已确认的写入',
      ],
      violation: (scene) => findStaleRead(scene, 'linearizable'),
    },
    {
      name: [
        'Causal and session readers see their own writes',
        '因果一致和会话一致的读取能看到自己的写入',
      ],
      violation: (scene) => findStaleRead(scene, 'causal') ?? findStaleRead(scene, 'session'),
    },
  ],
}

function toCell(result: string | undefined): Cell {
  if (result === undefined) return '–'
  if (result === waiting || result === refused)
    return { chips: [{ label: result, hue: result === refused ? 'warn' : 0, fill: 'dashed' }] }
  return { chips: [{ label: result || '∅', hue: hueOf(result), fill: 'solid' }] }
}

/**
 * Reports whether the last read at this level missed a write that the reader was required to see.
 *
 * The notes are the history, in order: `write` and `read` are requests, `written x` confirms a write, a note whose kind is the
 * level is the result of a read, and `start` is a restart. Every write has its own value, so a value identifies its write.
 *
 * A read of A is stale if a write of B was requested after A was confirmed, and was confirmed before the read was requested. An
 * empty read has `confirmed` = -1, so every such B makes it stale. A linearizable read must see the writes of all members. At the
 * other levels only the reader's own writes since its last restart count.
 */
export function findStaleRead({ notes }: Scene, level: Consistency): Text | undefined {
  const end = notes.findLastIndex(({ kind }) => kind === level)
  const { who, value } = notes[end] ?? {}
  const lastByReader = (kind: string) =>
    notes.findLastIndex((note, at) => at < end && note.kind === kind && note.who === who)
  const indexOf = (kind: string, of: string | undefined) =>
    notes.findIndex((note) => note.kind === kind && note.value === of)
  const confirmed = indexOf('written x', value)
  // A write without a confirmation may take effect at any time.
  if (end < 0 || (value && confirmed < 0)) return undefined
  const isGlobal = level === 'linearizable'
  const newer = notes
    .slice(isGlobal ? 0 : lastByReader('start') + 1, lastByReader('read'))
    .find(
      (note) =>
        note.kind === 'written x' &&
        (isGlobal || note.who === who) &&
        indexOf('write', note.value) > confirmed,
    )
  return newer && [`${who} did not see ${newer.value}.`, `${who} 没有看到 ${newer.value}。`]
}
