/**
 * The directory of MESI: it knows who holds each line, keeps the values that no cache owns, and serves the requests of a
 * key one after the other. A request waits until every holder in its way has released the line or run out of lease.
 *
 * A directory begins empty, or with the state of the one before. If empty, its host sees to it that the earlier leases are
 * over: see `holdUntil` and `close`.
 */
import type { Machine, Outgoing, Outputs } from '../machine.ts'
import { secondChance } from './second-chance.ts'
import type { Acquire, DirectoryEvent, MesiMessage, Release, Renew, ToCache } from './types.ts'

export interface MesiDirectoryOptions {
  /** New with every directory. */
  readonly epoch: string
  /** How long a cache may use its lines without a word from here. Default 2_000. */
  readonly leaseMs?: number
  /** How often recalls are repeated and leases looked at while a request waits. Default 200. */
  readonly retryMs?: number
  /** More lines are recalled and forgotten, except those for which a request waits. Default 100_000. */
  readonly linesMax?: number
}

interface Holder {
  /** The cache's number for the request that was granted, and the directory's number for the grant. */
  readonly request: number
  readonly sequence: number
  /** E stands for M, too: an owner does not say that it writes. */
  state: 'S' | 'E'
  recalledAtMs: number | undefined
}

interface Line<Value> {
  /** It may be old while the line has an owner. */
  value: Value | undefined
  /** By session. */
  readonly holders: Map<string, Holder>
  /** At most one request of each session. */
  readonly queue: (Acquire | 'evict')[]
  isUsed: boolean
}

interface Session {
  readonly cache: string
  readonly nonce: string
  untilMs: number
  /** It has left a recall unanswered. Its lease is not renewed, or a cache that cannot hear would block for ever. */
  isOverdue: boolean
  readonly keys: Set<string>
}

export interface MesiDirectoryState<Value> {
  heldUntilMs: number
  isClosed: boolean
  sweptAtMs: number
  sessionsBegun: number
  sequence: number
  readonly sessions: Map<string, Session>
  readonly lines: Map<string, Line<Value>>
  /** The keys of the lines with a queue. */
  readonly busy: Set<string>
}

export interface MesiDirectoryView<Value> {
  readonly epoch: string
  readonly sessions: readonly { readonly cache: string; readonly untilMs: number }[]
  readonly lines: readonly {
    readonly key: string
    /** It may be old while the line has an owner. */
    readonly value: Value | undefined
    readonly owner: string | undefined
    readonly sharers: readonly string[]
    readonly waiting: number
  }[]
}

/** A session that blocks no request survives this many lease periods after its lease, so that a pause alone loses nothing. */
const idleLeasesMax = 10

export class MesiDirectory<Value> implements Machine<MesiMessage<Value>, DirectoryEvent> {
  readonly state: MesiDirectoryState<Value>
  private readonly options: Required<MesiDirectoryOptions>
  private readonly victim: (isOverfull: boolean) => string | undefined
  private outgoing: Outgoing<MesiMessage<Value>>[] = []
  private events: DirectoryEvent[] = []

  /** @param state A state to resume from. */
  constructor(options: MesiDirectoryOptions, state?: MesiDirectoryState<Value>) {
    this.options = { leaseMs: 2_000, retryMs: 200, linesMax: 100_000, ...options }
    this.state = state ?? {
      heldUntilMs: Infinity,
      isClosed: false,
      sweptAtMs: 0,
      sessionsBegun: 0,
      sequence: 0,
      sessions: new Map(),
      lines: new Map(),
      busy: new Set(),
    }
    this.victim = secondChance(this.state.lines, (key) => !this.state.busy.has(key))
  }

  /** Another directory may begin at this moment, so no lease is given beyond it. */
  holdUntil(untilMs: number): void {
    this.state.heldUntilMs = untilMs
  }

  /** Gives no more leases, and revokes those that run. Another directory may begin after `leasedUntilMs`. */
  close(): void {
    this.state.isClosed = true
    for (const session of this.state.sessions.keys()) this.send({ kind: 'revoke', session })
  }

  /** After it has taken over the state of another: tells the caches its address. */
  announce(): void {
    for (const session of this.state.sessions.keys()) this.send({ kind: 'moved', session })
  }

  /** The end of the last lease. */
  leasedUntilMs(): number {
    return Math.max(0, ...[...this.state.sessions.values()].map(({ untilMs }) => untilMs))
  }

  receive(nowMs: number, from: string, message: MesiMessage<Value>): void {
    if (message.kind === 'renew') this.onRenew(nowMs, from, message)
    else if (!this.state.sessions.has(message.session)) return
    if (message.kind === 'acquire') this.onAcquire(nowMs, message)
    if (message.kind === 'release') this.onRelease(nowMs, message)
    if (message.kind === 'leave') this.end(nowMs, message.session)
  }

  tick(nowMs: number): void {
    if (nowMs < this.wakeAtMs()) return
    const { leaseMs } = this.options
    this.state.sweptAtMs = nowMs
    const recalledAtMs = this.repeatRecalls(nowMs)
    for (const [id, session] of this.state.sessions) {
      const sinceMs = recalledAtMs.get(id)
      session.isOverdue = sinceMs !== undefined && nowMs - sinceMs >= leaseMs / 4
      if (nowMs < session.untilMs + (session.isOverdue ? 0 : idleLeasesMax * leaseMs)) continue
      this.events.push({ kind: 'expired', cache: session.cache, linesLost: this.end(nowMs, id) })
    }
  }

  wakeAtMs(): number {
    const { sweptAtMs, busy } = this.state
    return sweptAtMs + (busy.size > 0 ? this.options.retryMs : this.options.leaseMs)
  }

  take(): Outputs<MesiMessage<Value>, DirectoryEvent> {
    const outputs = { send: this.outgoing, events: this.events }
    this.outgoing = []
    this.events = []
    return outputs
  }

  view(): MesiDirectoryView<Value> {
    const { sessions, lines } = this.state
    const caches = ({ holders }: Line<Value>, state: Holder['state']): string[] =>
      [...holders].flatMap(([id, holder]) =>
        holder.state === state ? (sessions.get(id)?.cache ?? []) : [],
      )
    return {
      epoch: this.options.epoch,
      sessions: [...sessions.values()].map(({ cache, untilMs }) => ({ cache, untilMs })),
      lines: [...lines].map(([key, line]) => ({
        key,
        value: line.value,
        owner: caches(line, 'E')[0],
        sharers: caches(line, 'S'),
        waiting: line.queue.length,
      })),
    }
  }

  private onRenew(nowMs: number, cache: string, renew: Renew): void {
    const { nonce, sentAtMs } = renew
    const forMs = Math.min(this.options.leaseMs, this.state.heldUntilMs - nowMs)
    if (forMs <= 0 || this.state.isClosed) return
    const [id, session] = this.sessionOf(cache, renew)
    if (session.isOverdue && this.state.busy.size > 0) return
    session.untilMs = Math.max(session.untilMs, nowMs + forMs)
    this.send({ kind: 'lease', session: id, nonce, sentAtMs, forMs, clockMs: nowMs })
  }

  private sessionOf(cache: string, { session: id = '', nonce }: Renew): [string, Session] {
    const { sessions } = this.state
    const existing = sessions.get(id)
    if (existing) return [id, existing]
    for (const entry of sessions) if (entry[1].nonce === nonce) return entry
    const newId = `${this.options.epoch}.${++this.state.sessionsBegun}`
    const session = { cache, nonce, untilMs: 0, isOverdue: false, keys: new Set<string>() }
    sessions.set(newId, session)
    return [newId, session]
  }

  private onAcquire(nowMs: number, acquire: Acquire): void {
    const { session, key, request } = acquire
    const { lines } = this.state
    const line: Line<Value> = lines.get(key) ?? {
      value: undefined,
      holders: new Map(),
      queue: [],
      isUsed: true,
    }
    const holder = line.holders.get(session)
    // The request was repeated, so its grant may have been lost. An older request is ignored.
    if (holder?.request === request) this.sendGrant(session, key, holder, line.value)
    if (holder && holder.request >= request) return
    const isOwn = (queued: Acquire | 'evict'): queued is Acquire =>
      queued !== 'evict' && queued.session === session
    const queued = line.queue.find(isOwn)
    if (queued === undefined) line.queue.push(acquire)
    else if (queued.request < request) line.queue[line.queue.indexOf(queued)] = acquire
    line.isUsed = true
    lines.set(key, line)
    this.serve(nowMs, key, line)
    this.freeCapacity(nowMs)
  }

  private freeCapacity(nowMs: number): void {
    const { lines, busy } = this.state
    for (;;) {
      const key = this.victim(lines.size - busy.size > this.options.linesMax)
      const line = key === undefined ? undefined : lines.get(key)
      if (key === undefined || line === undefined) return
      line.queue.push('evict')
      this.serve(nowMs, key, line)
    }
  }

  private onRelease(nowMs: number, release: Release<Value>): void {
    const { session, key, sequence, keeps, modified } = release
    if (modified) this.send({ kind: 'released', session, key, sequence })
    const line = this.state.lines.get(key)
    const holder = line?.holders.get(session)
    if (line === undefined || holder?.sequence !== sequence) return
    if (holder.state === 'E') {
      if (modified) line.value = modified.value
      if (modified && typeof line.queue[0] === 'object')
        this.events.push({ kind: 'transferred', key })
      holder.state = 'S'
      holder.recalledAtMs = undefined
    }
    if (keeps === 'I') {
      line.holders.delete(session)
      this.state.sessions.get(session)?.keys.delete(key)
    }
    this.serve(nowMs, key, line)
  }

  /** @returns how many lines the session owned. */
  private end(nowMs: number, id: string): number {
    const { sessions, lines } = this.state
    const keys = sessions.get(id)?.keys ?? []
    let owned = 0
    sessions.delete(id)
    for (const key of keys) {
      const line = lines.get(key)
      if (line === undefined) continue
      if (line.holders.get(id)?.state === 'E') {
        // The owner may have written, so the value here may be an old one.
        line.value = undefined
        owned += 1
      }
      line.holders.delete(id)
      this.serve(nowMs, key, line)
    }
    return owned
  }

  /** Grants the requests of a key in order, and recalls the holders that block the next one. */
  private serve(nowMs: number, key: string, line: Line<Value>): void {
    const { busy, lines } = this.state
    for (let next = line.queue[0]; next !== undefined; next = line.queue[0]) {
      const conflicts = conflictingHolders(line)
      for (const [session, holder] of conflicts) {
        if (holder.recalledAtMs !== undefined) continue
        holder.recalledAtMs = nowMs
        this.sendRecall(session, key, holder, line)
      }
      if (conflicts.length > 0) {
        busy.add(key)
        return
      }
      line.queue.shift()
      if (next === 'evict') line.value = undefined
      else this.grant(next, line)
    }
    busy.delete(key)
    if (line.holders.size === 0 && line.value === undefined) lines.delete(key)
  }

  private grant({ session, key, request }: Acquire, line: Line<Value>): void {
    const keys = this.state.sessions.get(session)?.keys
    if (keys === undefined) return
    line.holders.delete(session)
    const state = line.holders.size === 0 ? 'E' : 'S'
    const holder: Holder = {
      request,
      sequence: ++this.state.sequence,
      state,
      recalledAtMs: undefined,
    }
    line.holders.set(session, holder)
    keys.add(key)
    this.sendGrant(session, key, holder, line.value)
  }

  /** @returns by session, the time of its oldest recall without an answer. */
  private repeatRecalls(nowMs: number): Map<string, number> {
    const oldest = new Map<string, number>()
    for (const key of this.state.busy) {
      const line = this.state.lines.get(key)
      if (line === undefined) continue
      for (const [session, holder] of conflictingHolders(line)) {
        const { recalledAtMs = nowMs } = holder
        oldest.set(session, Math.min(recalledAtMs, oldest.get(session) ?? nowMs))
        if (nowMs >= recalledAtMs + this.options.retryMs)
          this.sendRecall(session, key, holder, line)
      }
    }
    return oldest
  }

  private sendGrant(session: string, key: string, holder: Holder, value: Value | undefined): void {
    const { request, sequence, state } = holder
    this.send({ kind: 'grant', session, key, request, sequence, state, value })
  }

  private sendRecall(session: string, key: string, holder: Holder, line: Line<Value>): void {
    const { request, sequence } = holder
    const [next] = line.queue
    const keeps = next !== 'evict' && next?.wants === 'S' ? 'S' : 'I'
    this.send({ kind: 'recall', session, key, request, sequence, keeps })
  }

  private send(message: ToCache<Value>): void {
    const session = this.state.sessions.get(message.session)
    if (session) this.outgoing.push({ to: session.cache, message })
  }
}

/** The holders in the way of the first request. Its own cache is not: it asks only when it has nothing to write back. */
function conflictingHolders<Value>({ holders, queue: [next] }: Line<Value>): [string, Holder][] {
  if (next === 'evict') return [...holders]
  return [...holders].filter(
    ([session, { state }]) => session !== next?.session && (next?.wants === 'M' || state === 'E'),
  )
}
