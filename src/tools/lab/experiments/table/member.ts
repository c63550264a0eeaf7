/**
 * Hosts the production Kademlia machine in the Lab. Ids have four bits, so that a reader can compute distances.
 */

import { kademlia } from '../../../../core/protocols/kademlia/kademlia.ts'
import type { KademliaEvent, KademliaMessage } from '../../../../core/protocols/kademlia/types.ts'
import { adapt } from '../../world/adapt.ts'
import type { Note } from '../../world/appearance.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { alive, type Scene } from '../../world/scene.ts'

export interface TableView {
  readonly id: string
  readonly contacts: readonly string[]
  readonly value: string | undefined
}

export const group: readonly string[] = [...'abcdefghij']
const seeds = ['a', 'f']
const key = 'key'
const ids: Readonly<Record<string, number>> = {
  a: 0,
  b: 2,
  c: 3,
  d: 5,
  e: 6,
  f: 8,
  g: 10,
  h: 12,
  i: 13,
  j: 15,
  [key]: 14,
}
const tuning = {
  copies: 2,
  bucketSize: 2,
  parallelism: 2,
  retryMs: 60,
  attemptsMax: 2,
  probeEveryMs: 600,
  refreshEveryMs: 1_500,
}

const idOf = (name: string): number => ids[name] ?? 0
export const bitsOf = (name: string): string => idOf(name).toString(2).padStart(4, '0')
export const distanceOf = (name: string): number => idOf(name) ^ idOf(key)

/** The closest to the key first. */
export function holdersOf(scene: Scene<TableView>): readonly string[] {
  return alive(scene)
    .flatMap(({ id, view }) => (view.value ? id : []))
    .sort((a, b) => distanceOf(a) - distanceOf(b))
}

export function tableMember({
  id,
  nowMs,
  draws,
}: MemberContext<unknown>): Member<TableView, KademliaMessage> {
  const machine = kademlia({
    ...tuning,
    self: id,
    hash: (name) => idOf(name) * 2 ** 28,
    random: () => draws.fraction(),
  })
  machine.join(nowMs, seeds)
  let requests = 0
  return {
    ...adapt(machine, (event) => toNote(id, event)),
    request(atMs, verb, value) {
      if (verb === 'read') machine.get(atMs, ++requests, key)
      else machine.set(atMs, ++requests, { key, value, retainMs: 3_600_000, stamp: atMs })
    },
    view() {
      const { buckets, values } = machine.view()
      return {
        id,
        contacts: buckets.flatMap(({ contacts }) => contacts).sort(),
        value: values[0]?.value,
      }
    },
  }
}

function toNote(id: string, event: KademliaEvent): Note | undefined {
  const kind = event.type
  if (kind === 'joined') return { kind, text: [`${id} has joined`, `${id} 已加入`] }
  if (kind === 'contactRemoved')
    return {
      kind,
      tone: 'warn',
      text: [`${id} drops the contact ${event.contact}`, `${id} 移除了联系人 ${event.contact}`],
    }
  if (kind === 'stored')
    return {
      kind,
      tone: 'ok',
      text: [
        `${id} has stored the value at ${event.holders.join(' and ')}`,
        `${id} 已把值存到 ${event.holders.join(' 和 ')}`,
      ],
    }
  if (kind !== 'got') return undefined
  const { value, hops, requests } = event
  if (value === undefined)
    return { kind: 'missed', tone: 'warn', text: [`${id} finds no value`, `${id} 没有找到值`] }
  return {
    kind,
    value,
    tone: 'ok',
    text: [
      `${id} finds ${value} (hops: ${hops}, requests: ${requests})`,
      `${id} 找到了 ${value}（${hops} 跳，${requests} 个请求）`,
    ],
  }
}
