/**
 * Push-pull anti-entropy with one other member. One round is out at a time and carries all that has changed since the
 * last. A large delta comes in pages, and is merged only when it is complete.
 *
 * Each side is both the client and the server of rounds:
 *
 *   client   `drive` sends `sync` with this replica's vector, and pushes a small delta with it. `onPage` collects the pages of
 *            the reply, and `complete` merges them.
 *   server   `serve` merges what was pushed, and replies with one page of what the client lacks.
 *
 * Data counts only if it echoes the receiver's current token, which changes when the peer restarts. So nothing from an earlier
 * incarnation of the peer is merged after its successor has been heard.
 */
import type { Context } from './context.ts'
import type { Delta, Entry, Header, Sync, SyncReply } from './types.ts'
import { covers, join, type Vector, zeroVector } from './vector.ts'
import { sizeOf } from './versions.ts'

export interface Exchange {
  readonly peer: string
  /** The peer has this on its disk, and this replica covers it. */
  held: Vector
  /** The last round that the peer has answered. Recovery waits for this. */
  answered: number
  /** The last round that it has answered from a ready replica. Only such a round counts towards a quorum. */
  answeredReady: number
  /** What the peer last said that it has, while it is filling an empty copy. */
  filling: Vector | undefined
  /** Pages taken in before the peer had answered a whole round. */
  firstPages: number
  /** The number of rounds to start without waiting. */
  wanted: number
  dueMs: number
  /** Begins or repeats a round if one is wanted or due. */
  drive(): void
  receive(message: Sync | SyncReply): void
}

export interface Rounds {
  next(): number
  /** The peer knows that this replica once had more than it has now. */
  rolledBack(): void
}

/** A round that this side has begun, with the pages that have arrived. They all belong to `transfer`. */
interface Round {
  readonly round: number
  transfer: string
  pages: (readonly Entry[])[]
}

/** The reply that this side is serving. It is kept, so that all its pages come from one state. */
interface Transfer extends Round {
  readonly echo: string
  readonly delta: Delta
}

const pushedKeysMax = 1_000

export function createExchange(context: Context, peer: string, rounds: Rounds): Exchange {
  const { replica, settings, member } = context
  const { incarnation, retryMs, everyMs, pageSize = 262_144 } = settings
  const zero = zeroVector(settings.members.length)
  let token = context.unique()
  let peerToken: string | undefined
  let peerIncarnation: string | undefined
  /** The last delta had a base that this replica lacks, so the next round asks for all keys. */
  let wantsAll = false
  let currentRound: Round | undefined
  let served: Transfer | undefined

  function sendSync({ round, pages }: Round, push?: Sync['push']): void {
    const header = replica.header()
    const page = pages.length
    const sync: Sync = { type: 'sync', incarnation, token, round, page, wantsAll, header, push }
    context.sendDurable(peer, sync)
    exchange.dueMs = context.nowMs + retryMs
  }

  function smallDelta(): Sync['push'] {
    if (peerToken === undefined) return undefined
    const delta = replica.delta(exchange.held, pushedKeysMax)
    if (delta === undefined || splitIntoPages(delta.entries, pageSize).length > 1) return undefined
    return { echo: peerToken, delta }
  }

  /** Detects that this member has started from an old copy of its disk. */
  function detectRollback({ vector, collected }: Header): void {
    const local = replica.header().vector
    const hasLostOwnWrites = (vector[member] ?? 0) > (local[member] ?? 0)
    // The peer collects a tombstone only after every member has confirmed it.
    const hasLostTombstones = !covers(local, collected)
    if (hasLostOwnWrites || hasLostTombstones) rounds.rolledBack()
  }

  function merge(delta: Delta): boolean {
    detectRollback(delta.header)
    if (!replica.merge(delta)) return false
    if (delta.header.isReady) exchange.held = join(exchange.held, delta.header.vector)
    return true
  }

  /**
   * The peer has restarted and may have lost its disk. A new token rejects writes in flight from its earlier incarnation,
   * which it may not know.
   */
  function fencePredecessor(): void {
    token = context.unique()
    currentRound = undefined
    exchange.held = zero
    exchange.wanted ||= 1
  }

  function serve(sync: Sync): void {
    const { round, header, push, token: echo } = sync
    if (sync.incarnation !== peerIncarnation) fencePredecessor()
    peerIncarnation = sync.incarnation
    peerToken = echo
    exchange.filling = header.isReady ? undefined : header.vector
    replica.raiseTerm(header.term)
    if (push?.echo === token) merge(push.delta)
    // One round fetches what was not pushed, and the next confirms it.
    if (!covers(replica.header().vector, header.vector)) exchange.wanted = 2
    let { page } = sync
    if (served?.echo !== echo || served.round !== round || page >= served.pages.length) {
      const delta = replica.delta(sync.wantsAll ? null : header.vector, Infinity) as Delta
      const pages = splitIntoPages(delta.entries, pageSize)
      served = { echo, round, delta, pages, transfer: context.unique() }
      page = 0
    }
    const { transfer } = served
    const pages = served.pages.length
    const delta =
      pages === 1 ? served.delta : { ...served.delta, entries: served.pages[page] ?? [] }
    context.sendDurable(peer, { type: 'synced', token, echo, round, transfer, page, pages, delta })
  }

  function onPage(reply: SyncReply): void {
    if (reply.echo !== token || reply.round !== currentRound?.round) return
    peerToken = reply.token
    if (reply.transfer !== currentRound.transfer) currentRound.pages = []
    currentRound.transfer = reply.transfer
    if (reply.page !== currentRound.pages.length) return
    if (exchange.answered === 0) exchange.firstPages += 1
    currentRound.pages.push(reply.delta.entries)
    if (currentRound.pages.length < reply.pages) sendSync(currentRound)
    else if (reply.pages === 1) complete(currentRound.round, reply.delta)
    else complete(currentRound.round, { ...reply.delta, entries: currentRound.pages.flat() })
  }

  function complete(round: number, delta: Delta): void {
    currentRound = undefined
    wantsAll = !merge(delta)
    if (wantsAll) {
      exchange.wanted ||= 1
      return
    }
    exchange.answered = round
    if (delta.header.isReady) exchange.answeredReady = round
    if (delta.header.isReady) exchange.filling = undefined
    const isInSync = delta.header.isReady && covers(exchange.held, replica.header().vector)
    exchange.dueMs = context.nowMs + (isInSync ? everyMs : retryMs)
  }

  const exchange: Exchange = {
    peer,
    held: zero,
    answered: 0,
    answeredReady: 0,
    filling: undefined,
    firstPages: 0,
    wanted: 0,
    dueMs: 0,
    drive() {
      const isDue = context.nowMs >= exchange.dueMs
      if (currentRound !== undefined) {
        // A retry carries no data, so its cost does not grow with what the peer has missed.
        if (isDue) sendSync(currentRound)
      } else if (isDue || exchange.wanted > 0) {
        exchange.wanted = Math.max(0, exchange.wanted - 1)
        currentRound = { round: rounds.next(), transfer: '', pages: [] }
        sendSync(currentRound, smallDelta())
      }
    },
    receive: (message) => (message.type === 'sync' ? serve(message) : onPage(message)),
  }
  return exchange
}

/** At least one page. Each ends with the entry that fills it. */
export function splitIntoPages(entries: readonly Entry[], pageSize: number): Entry[][] {
  let page: Entry[] = []
  let size = 0
  const pages = [page]
  for (const entry of entries) {
    if (size >= pageSize) {
      page = []
      size = 0
      pages.push(page)
    }
    page.push(entry)
    size += entry[1].length === 0 ? entry[0].length + 8 : sizeOf(entry[0], entry[1])
  }
  return pages
}
