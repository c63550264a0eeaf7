/**
 * A router that places keys with the production hash ring. The ring sends no messages, so the Lab adds heartbeats, and the
 * router builds its ring from the servers whose heartbeats arrive.
 */
import { textHash } from '../../../../features/services/hashing/half-sip-hash.ts'
import { hashRing } from '../../../../features/services/hashing/hash-ring.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'

export interface Placement {
  readonly nodes: readonly string[]
  /** By key; empty without nodes. */
  readonly owners: readonly string[]
}

export interface RingView {
  readonly id: string
  readonly now: Placement
  readonly before: Placement
}

/** A request with a key, or a heartbeat. */
export interface Message {
  readonly server: string
  readonly key?: string
}

export const servers: readonly string[] = [...'abcde']
const keys = Array.from({ length: 200 }, (_, index) => `key-${index}`)
const hash = textHash(undefined)
/** The hash of each key, from 0 to 2^32 − 1. */
export const positions: readonly number[] = keys.map((key) => hash(key).high)
const heartbeatMs = 80
const timeoutMs = 200

function placeKeys(nodes: readonly string[]): Placement {
  return { nodes, owners: nodes.length === 0 ? [] : keys.map(hashRing({ nodes }).pick) }
}

export function movedCount({ now, before }: Pick<RingView, 'now' | 'before'>): number {
  return now.owners.filter((owner, key) => owner !== before.owners[key]).length
}

export function routerMember({ id, nowMs }: MemberContext<unknown>): Member<RingView, Message> {
  const outbox = new Outbox<Message>()
  let now = placeKeys(servers.slice(0, 4))
  let before = now
  const expiries = new Map(now.nodes.map((server) => [server, nowMs + timeoutMs]))

  function rebuild(): void {
    if (expiries.size === now.nodes.length) return
    before = now
    now = placeKeys([...expiries.keys()].sort())
    const names = now.nodes.join(' ')
    const moved = movedCount({ now, before })
    outbox.note({
      kind: 'rebuilt',
      text: [
        `The ring is now [${names}]: ${moved} keys move`,
        `环变为 [${names}]：${moved} 个键迁移`,
      ],
    })
  }

  return {
    request(_, __, key) {
      if (now.nodes.length === 0) return
      const server = hashRing({ nodes: now.nodes }).pick(key)
      outbox.send(server, { server, key })
    },
    receive(atMs, from) {
      expiries.set(from, atMs + timeoutMs)
      rebuild()
    },
    tick(atMs) {
      for (const [server, endMs] of expiries) if (endMs <= atMs) expiries.delete(server)
      rebuild()
    },
    wakeAtMs: () => Math.min(...expiries.values()),
    take: () => outbox.take(),
    view: () => ({ id, now, before }),
  }
}

export function serverMember({
  id,
  nowMs,
  draws,
}: MemberContext<unknown>): Member<RingView, Message> {
  const outbox = new Outbox<Message>()
  const none = placeKeys([])
  let beatAtMs = nowMs + draws.below(heartbeatMs)
  return {
    receive(_, __, { key }) {
      outbox.note({
        kind: 'served',
        tone: 'ok',
        text: [`${id} serves the key ${key}`, `${id} 处理了键 ${key}`],
      })
    },
    tick(atMs) {
      beatAtMs = atMs + heartbeatMs
      outbox.send('r', { server: id })
    },
    wakeAtMs: () => beatAtMs,
    take: () => outbox.take(),
    view: () => ({ id, now: none, before: none }),
  }
}
