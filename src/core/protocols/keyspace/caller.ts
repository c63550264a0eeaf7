/**
 * The client side of a keyspace: it picks a member, turns to the next when that one is silent, and keeps the session's
 * position (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", 1994).
 *
 * A write has two steps, so that trying several members cannot apply it twice. The caller asks members until one makes an
 * offer, and then commits that offer alone. From then on it stays with that member, and a timeout means `unknown`.
 */
import { type Context, leaderOf } from './context.ts'
import type { CallResult, Reply, Request } from './types.ts'
import { join, type Vector, zeroVector } from './vector.ts'

export interface Caller {
  request(id: number, request: Request): void
  cancel(id: number): void
  receive(from: string, reply: Reply): void
  tick(): void
  dueMs(): number
  position(): Vector
}

interface Call {
  readonly id: number
  readonly call: string
  readonly request: Request
  /** The position that the answering replica must have reached. */
  readonly needs: Vector
  readonly endMs: number
  /** The number of the member that is being asked, and of those that have not answered. */
  target: number
  silent: readonly number[]
  sentMs: number
  switchAtMs: number
  /** The offer that was committed. From then on the write may have happened. */
  offer: string | undefined
}

/** Beyond this, the positions of single keys are folded into one for all keys, which only asks for more. */
const sessionKeysMax = 10_000
/** Limits the rate of retransmission, so that retries do not swamp a burst of large writes. */
const repeatedPerMs = 4_000

export function createCaller(
  context: Context,
  onReply: (id: number, reply: CallResult) => void,
): Caller {
  const { settings, member, replica } = context
  const { members, incarnation, timeoutMs, retryMs, quorum, keepsSiblings } = settings
  const zero = zeroVector(members.length)
  const calls = new Map<string, Call>()
  /** For `session`: what this process has seen of each key. A key without an entry has the position `folded`. */
  const byKey = new Map<string, Vector>()
  let folded = zero
  /** All that this process has seen, of any key. */
  let position = zero
  /** The member that answered last. Incarnations are random, so callers begin at different members. */
  let preferred = incarnation.charCodeAt(incarnation.length - 1) % members.length
  let dueMs = Infinity

  function requiredPosition({ consistency, key }: Request): Vector {
    if (consistency === 'eventual' || consistency === 'serial') return zero
    return consistency === 'session' ? (byKey.get(key) ?? folded) : position
  }

  function remember(key: string, seen: Vector): void {
    position = join(position, seen)
    byKey.set(key, join(byKey.get(key) ?? folded, seen))
    if (byKey.size <= sessionKeysMax) return
    byKey.clear()
    folded = position
  }

  function send(pending: Call): void {
    const { call, request, needs, silent, offer } = pending
    const to = members[pending.target] as string
    pending.sentMs = context.nowMs
    if (offer !== undefined) context.send(to, { type: 'commit', call, offer })
    else context.send(to, { type: 'ask', call, request, needs, silent, quorum, keepsSiblings })
  }

  function switchTarget(pending: Call, target: number): void {
    pending.target = target
    pending.silent = pending.silent.filter((other) => other !== target)
    pending.switchAtMs = context.nowMs + timeoutMs / Math.max(4, members.length)
    send(pending)
  }

  function finish({ id, call, request }: Call, reply: CallResult): void {
    calls.delete(call)
    if (reply.status === 'ok') remember(request.key, reply.position)
    onReply(id, reply)
  }

  function abandon(pending: Call): void {
    const status = pending.offer === undefined ? 'unavailable' : 'unknown'
    finish(pending, { status, values: [], position: zero })
  }

  function firstTarget({ consistency }: Request): number {
    if (member < 0 || !replica.header().isReady || !context.takesWrites()) return preferred
    return consistency === 'serial' ? leaderOf(context) : member
  }

  return {
    position: () => position,
    dueMs: () => dueMs,
    request(id, request) {
      const pending: Call = {
        id,
        call: `${incarnation}/${id}`,
        request,
        needs: join(requiredPosition(request), request.atLeast ?? zero),
        endMs: context.nowMs + timeoutMs,
        target: 0,
        silent: [],
        sentMs: 0,
        switchAtMs: 0,
        offer: undefined,
      }
      calls.set(pending.call, pending)
      dueMs = Math.min(dueMs, context.nowMs + retryMs)
      switchTarget(pending, firstTarget(request))
    },
    cancel(id) {
      const pending = calls.get(`${incarnation}/${id}`)
      if (pending !== undefined) abandon(pending)
    },
    receive(from, reply) {
      const pending = calls.get(reply.call)
      const sender = members.indexOf(from)
      if (pending === undefined || sender < 0) return
      if (reply.type === 'answer') {
        preferred = sender
        return finish(pending, reply.answer)
      }
      // Only the first offer is committed, and no redirect moves the call after that.
      if (pending.offer !== undefined) return
      if (reply.type === 'offer') {
        pending.offer = reply.offer
        switchTarget(pending, sender)
      } else if (sender === pending.target) switchTarget(pending, reply.leader)
    },

    tick() {
      const { nowMs } = context
      if (nowMs < dueMs) return
      let pendingLength = 0
      for (const { offer, request } of calls.values())
        if (offer === undefined) pendingLength += request.value?.length ?? 0
      const resendMs = Math.max(retryMs, pendingLength / repeatedPerMs)
      for (const pending of calls.values()) {
        const waitMs = pending.offer === undefined && pending.request.value ? resendMs : retryMs
        if (nowMs >= pending.endMs) abandon(pending)
        else if (pending.offer === undefined && nowMs >= pending.switchAtMs) {
          pending.silent = [...pending.silent, pending.target]
          switchTarget(pending, (pending.target + 1) % members.length)
        } else if (nowMs >= pending.sentMs + waitMs) send(pending)
      }
      dueMs = calls.size > 0 ? nowMs + retryMs : Infinity
    },
  }
}
