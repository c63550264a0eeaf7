/**
 * The handover of the directory at a graceful shutdown. The directory stops, sends its state to a successor in
 * acknowledged parts, and last of all its lease. The caches keep their sessions and lines.
 *
 * Part 0 is an offer to all other processes, and the first to acknowledge it is the successor. Each later part is repeated until it
 * is acknowledged, and is accepted only in sequence. The handover can be given up until the lease has been given away.
 */
import type { Lease } from '../../../core/ports/lease-store.ts'
import type { Peers } from '../../../core/primitives/peers/types.ts'
import type { MesiDirectoryState } from '../../../core/protocols/mesi/directory.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

type State<Value> = MesiDirectoryState<Value>
type EntryOf<Table> = Table extends Map<string, infer Entry> ? Entry : never
type Line<Value> = EntryOf<State<Value>['lines']>
type SentLine<Value> = Omit<Line<Value>, 'holders'> & {
  readonly key: string
  readonly holders: readonly (readonly [string, EntryOf<Line<Value>['holders']>])[]
}

interface LastPart {
  readonly lease: { readonly name: string; readonly attemptId: string; readonly token?: string }
  readonly clockMs: number
  readonly sequence: number
  readonly sessions: readonly { id: string; cache: string; nonce: string; untilMs: number }[]
}

/** Part 0 is the offer, and has no lines. */
export type HandoverMessage<Value> =
  | {
      readonly kind: 'handover'
      readonly id: string
      readonly part: number
      readonly lines: readonly SentLine<Value>[]
      readonly last?: LastPart
    }
  | { readonly kind: 'handover-ack'; readonly id: string; readonly part: number }

export interface DirectorySnapshot<Value> {
  readonly state: State<Value>
  /** The offset from the local clock to the directory's. It lags by the time in transit, so leases end later. */
  readonly offsetMs: number
}

export interface Departure<Value> {
  readonly untilMs: number
  /** Stops the directory. The state must not change afterwards. */
  freeze(): DirectorySnapshot<Value>
  giveLease(): Lease | undefined
}

export interface Handover<Value> {
  receive(from: string, message: HandoverMessage<Value>): void
  /** @returns whether the lease was transferred. If not, this process still runs the directory. */
  send(departure: Departure<Value>): Promise<boolean>
}

export interface HandoverOptions<Value> {
  readonly peers: Pick<Peers<HandoverMessage<Value>>, 'self' | 'send'>
  readonly others: () => readonly string[]
  readonly ttlMs: number
  readonly stopped: AbortSignal
  readonly inherit: (lease: Lease, inheritance: DirectorySnapshot<Value>) => void
}

/** In characters. */
const partSize = 1_048_576
const repeatMs = 500
/** The timeout for each part after the successor has accepted the offer. */
const partMs = 3_000

export function createHandover<Value>(
  { clock, leaseClock = clock, timers, random }: Runtime,
  { peers, others, ttlMs, stopped, inherit }: HandoverOptions<Value>,
): Handover<Value> {
  const acknowledged = notifier(timers)
  const handoverId = random.id('mesi-handover')
  /** As the sender: the last part that was acknowledged, and by whom. */
  let confirmed = -1
  let successor = ''
  /** As a receiver: the handover in progress, which `expiry` discards if its sender falls silent. */
  let incoming: { readonly id: string; part: number; lines: SentLine<Value>[] } | undefined
  let expiry: Timer | undefined

  function accept({ id, part, lines, last }: HandoverMessage<Value> & { kind: 'handover' }) {
    if (part === 0 && incoming?.id !== id) incoming = { id, part: -1, lines: [] }
    if (incoming?.id !== id || part !== incoming.part + 1) return
    incoming.part = part
    for (const line of lines) incoming.lines.push(line)
    expiry?.cancel()
    expiry = timers.schedule(ttlMs, () => (incoming = undefined), { background: true })
    if (last === undefined) return
    const { token, ...rest } = last.lease
    const validUntilMs = leaseClock.monotonicMs() + ttlMs / 2
    inherit(
      { ...rest, validUntilMs, ...(token !== undefined && { token: BigInt(token) }) },
      {
        state: restoreState(incoming.lines.splice(0), last, ttlMs / 3),
        offsetMs: last.clockMs - clock.monotonicMs(),
      },
    )
  }

  /** Sends the next part. @returns whether it was acknowledged in time. */
  async function deliver(
    content: Pick<HandoverMessage<Value> & { kind: 'handover' }, 'lines' | 'last'>,
    deadlineMs: number,
  ): Promise<boolean> {
    const part = confirmed + 1
    const untilMs = Math.min(deadlineMs, clock.monotonicMs() + (part === 0 ? repeatMs : partMs))
    while (confirmed < part && clock.monotonicMs() < untilMs) {
      for (const to of part === 0 ? others() : [successor])
        peers.send(to, { kind: 'handover', id: handoverId, part, ...content })
      const leftMs = Math.max(0, Math.ceil(untilMs - clock.monotonicMs()))
      await acknowledged.wait({ timeoutMs: Math.min(repeatMs, leftMs) })
    }
    return confirmed === part
  }

  return {
    receive(from, message) {
      const { id, part } = message
      if (message.kind === 'handover') {
        if (stopped.aborted) return
        accept(message)
        if (incoming?.id === id && incoming.part === part)
          peers.send(from, { kind: 'handover-ack', id, part })
      } else if (id === handoverId && part === confirmed + 1) {
        confirmed = part
        successor = from
        acknowledged.notify()
      }
    },
    async send({ untilMs, freeze, giveLease }) {
      if (others().length === 0 || !(await deliver({ lines: [] }, untilMs))) return false
      const { state, offsetMs } = freeze()
      for (const lines of splitIntoParts(state))
        if (!(await deliver({ lines }, untilMs))) return false
      const lease = clock.monotonicMs() < untilMs ? giveLease() : undefined
      if (lease === undefined) return false
      const { name, attemptId, token } = lease
      const last = {
        lease: { name, attemptId, ...(token !== undefined && { token: `${token}` }) },
        clockMs: clock.monotonicMs() + offsetMs,
        sequence: state.sequence,
        sessions: Array.from(state.sessions, ([id, { cache, nonce, untilMs }]) => {
          return { id, cache, nonce, untilMs }
        }),
      }
      // Without an acknowledgement the successor may still have it. If not, it expires as after a crash.
      await deliver({ lines: [], last }, untilMs)
      return true
    },
  }
}

function* splitIntoParts<Value>({ lines }: State<Value>): Generator<SentLine<Value>[]> {
  let part: SentLine<Value>[] = []
  let size = 0
  for (const [key, line] of lines) {
    part.push({ ...line, key, holders: [...line.holders] })
    size += JSON.stringify(part.at(-1)).length
    if (size < partSize) continue
    yield part
    part = []
    size = 0
  }
  if (part.length > 0) yield part
}

/** Restarts the timeouts of leases and recalls, because the caches could not reach a directory during the handover. */
function restoreState<Value>(
  lines: readonly SentLine<Value>[],
  { clockMs, sequence, sessions }: LastPart,
  leaseMs: number,
): State<Value> {
  const state: State<Value> = {
    heldUntilMs: clockMs,
    isClosed: false,
    sweptAtMs: clockMs,
    sessionsBegun: 0,
    sequence,
    sessions: new Map(),
    lines: new Map(),
    busy: new Set(),
  }
  for (const { id, ...session } of sessions) {
    const untilMs = Math.max(session.untilMs, clockMs + leaseMs)
    state.sessions.set(id, { ...session, untilMs, isOverdue: false, keys: new Set() })
  }
  for (const { key, holders, ...line } of lines) {
    for (const [id, holder] of holders) {
      state.sessions.get(id)?.keys.add(key)
      if (holder.recalledAtMs !== undefined) holder.recalledAtMs = clockMs
    }
    state.lines.set(key, { ...line, holders: new Map(holders) })
    if (line.queue.length > 0) state.busy.add(key)
  }
  return state
}
