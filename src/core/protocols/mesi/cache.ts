/**
 * The cache controller of MESI: it answers from its lines while its lease lasts, and asks the directory for the others.
 *
 * The transient states of the literature are two fields beside the stable state. With `asked`, I is IS or IM, and S is SM.
 * With `isWritingBack`, I is MI and S is MS. A line never has both: a request waits until the write-back has arrived.
 */
import type { Machine, Outgoing, Outputs } from '../machine.ts'
import { secondChance } from './second-chance.ts'
import type {
  CacheEvent,
  Grant,
  Lease,
  LineState,
  MesiMessage,
  Recall,
  ToDirectory,
} from './types.ts'

export interface MesiCacheOptions {
  /** New with every start of every cache. */
  readonly incarnation: string
  /** Who may be the directory. A cache without a lease asks all of them. */
  readonly candidates: readonly string[]
  /** After this time, and at most twice as long, a message without an answer is repeated. Default 200. */
  readonly retryMs?: number
  /** More lines are evicted, except those in a transient state. Default 10_000. */
  readonly linesMax?: number
}

export type Change<Value> = (value: Value | undefined) => Value | undefined

type Operation<Value> =
  | { readonly kind: 'get' }
  | { readonly kind: 'set'; readonly value: Value | undefined }
  | { readonly kind: 'update'; readonly change: Change<Value> }

interface Line<Value> {
  state: LineState
  value: Value | undefined
  /** The number of the grant by which this cache has the line. Recalls and releases name it, so late ones are ignored. */
  sequence: number
  /** `recall` has overtaken the grant, and waits for it. */
  asked: { readonly request: number; readonly wants: 'S' | 'M'; recall?: Recall } | undefined
  isWritingBack: boolean
  sentAtMs: number
  isUsed: boolean
}

export interface MesiCacheState<Value> {
  session: { readonly id: string; readonly directory: string } | undefined
  /** Part of the nonce of each renewal. Raising it makes this cache refuse the leases that are still on their way. */
  generation: number
  leasedUntilMs: number
  clockOffsetMs: number
  renewAtMs: number
  retryAtMs: number
  /** The number of the last request for a line. */
  requests: number
  readonly lines: Map<string, Line<Value>>
  /** The keys of the lines in a transient state. */
  readonly transient: Set<string>
  /** By key, then by id, in the order of their arrival. */
  readonly waiting: Map<string, Map<string, Operation<Value>>>
}

export interface MesiCacheView<Value> {
  readonly directory: string | undefined
  /** From then on no line is used, whatever its state. */
  readonly leasedUntilMs: number
  readonly lines: readonly {
    readonly key: string
    readonly state: LineState
    readonly value: Value | undefined
    readonly wants: 'S' | 'M' | undefined
    readonly isWritingBack: boolean
  }[]
}

/** A cache gives up this share of its lease, for a clock that is slower than the directory's. */
const driftShare = 0.02

export class MesiCache<Value> implements Machine<MesiMessage<Value>, CacheEvent<Value>> {
  readonly state: MesiCacheState<Value>
  private readonly options: Required<MesiCacheOptions>
  private readonly victim: (isOverfull: boolean) => string | undefined
  private candidates: readonly string[]
  private outgoing: Outgoing<MesiMessage<Value>>[] = []
  private events: CacheEvent<Value>[] = []

  /** @param state A state to resume from. */
  constructor(options: MesiCacheOptions, state?: MesiCacheState<Value>) {
    this.options = { retryMs: 200, linesMax: 10_000, ...options }
    this.candidates = options.candidates
    this.state = state ?? {
      session: undefined,
      generation: 0,
      leasedUntilMs: 0,
      clockOffsetMs: 0,
      renewAtMs: 0,
      retryAtMs: 0,
      requests: 0,
      lines: new Map(),
      transient: new Set(),
      waiting: new Map(),
    }
    this.victim = secondChance(this.state.lines, (key) => !this.state.transient.has(key))
  }

  get(nowMs: number, id: string, key: string): void {
    this.begin(nowMs, id, key, { kind: 'get' })
  }

  /** `undefined` deletes. */
  set(nowMs: number, id: string, key: string, value: Value | undefined): void {
    this.begin(nowMs, id, key, { kind: 'set', value })
  }

  /** An atomic read-modify-write. `change` is called once, and must not throw. */
  update(nowMs: number, id: string, key: string, change: Change<Value>): void {
    this.begin(nowMs, id, key, { kind: 'update', change })
  }

  /** A request that was not answered yet never takes effect. */
  cancel(id: string, key: string): void {
    const operations = this.state.waiting.get(key)
    operations?.delete(id)
    if (operations?.size === 0) this.state.waiting.delete(key)
  }

  /** Returns whether a read would hit, and marks the line as used. */
  touch(nowMs: number, key: string): boolean {
    const line = this.state.lines.get(key)
    if (line === undefined || line.state === 'I') return false
    line.isUsed = true
    return this.isLeased(nowMs)
  }

  evict(nowMs: number, key: string): void {
    const line = this.state.lines.get(key)
    if (line !== undefined && line.state !== 'I') this.downgrade(nowMs, key, line, 'I')
  }

  /** The lines whose value only this cache has: modified ones, and those whose write-back is not confirmed. */
  *unsaved(): Generator<readonly [key: string, value: Value | undefined]> {
    for (const [key, { state, value, isWritingBack }] of this.state.lines) {
      if (state === 'M' || isWritingBack) yield [key, value]
    }
  }

  /** Writes back what is modified, once, and ends the session for good. */
  leave(nowMs: number): void {
    const { lines, session } = this.state
    for (const [key, { state }] of lines) if (state !== 'S') this.evict(nowMs, key)
    if (session) this.send({ kind: 'leave', session: session.id })
    this.clear()
    this.candidates = []
  }

  setCandidates(nowMs: number, candidates: readonly string[]): void {
    this.candidates = candidates
    if (!this.isLeased(nowMs)) this.renew(nowMs)
  }

  /**
   * Estimates the directory's clock, at most a round trip ahead. Values may contain such times, because none outlives the
   * directory.
   */
  directoryMs(nowMs: number): number {
    return nowMs + this.state.clockOffsetMs
  }

  receive(nowMs: number, from: string, message: MesiMessage<Value>): void {
    const isCurrentSession = message.session === this.state.session?.id
    if (message.kind === 'lease') this.onLease(nowMs, from, message)
    if (message.kind === 'revoke') {
      if (isCurrentSession) this.clear()
      // The lease that is revoked may still be on its way. A new nonce refuses it.
      else this.state.generation += 1
      this.outgoing.push({ to: from, message: { kind: 'leave', session: message.session } })
    }
    if (!isCurrentSession) return
    if (message.kind === 'moved') {
      this.state.session = { id: message.session, directory: from }
      this.renew(nowMs)
    }
    if (message.kind === 'grant') this.onGrant(nowMs, message)
    if (message.kind === 'recall') this.onRecall(nowMs, message)
    if (message.kind === 'released') this.onReleased(nowMs, message.key, message.sequence)
  }

  tick(nowMs: number): void {
    const { state, options } = this
    if (nowMs >= state.renewAtMs) this.renew(nowMs)
    if (nowMs < state.retryAtMs) return
    state.retryAtMs = nowMs + options.retryMs
    if (!this.isLeased(nowMs)) return
    for (const key of state.transient) {
      const line = state.lines.get(key)
      if (line === undefined || nowMs < line.sentAtMs + options.retryMs) continue
      if (line.isWritingBack) this.sendRelease(nowMs, key, line)
      else this.sendAcquire(nowMs, key, line)
    }
  }

  wakeAtMs(): number {
    const { renewAtMs, retryAtMs, transient } = this.state
    return transient.size > 0 ? Math.min(renewAtMs, retryAtMs) : renewAtMs
  }

  take(): Outputs<MesiMessage<Value>, CacheEvent<Value>> {
    const outputs = { send: this.outgoing, events: this.events }
    this.outgoing = []
    this.events = []
    return outputs
  }

  view(): MesiCacheView<Value> {
    const { session, leasedUntilMs } = this.state
    const lines = [...this.state.lines].map(([key, { state, value, asked, isWritingBack }]) => {
      return { key, state, value, wants: asked?.wants, isWritingBack }
    })
    return { directory: session?.directory, leasedUntilMs, lines }
  }

  private isLeased(nowMs: number): boolean {
    return nowMs < this.state.leasedUntilMs
  }

  private nonce(): string {
    return `${this.options.incarnation}.${this.state.generation}`
  }

  private renew(nowMs: number): void {
    const session = this.state.session?.id
    const message = { kind: 'renew', session, nonce: this.nonce(), sentAtMs: nowMs } as const
    this.state.renewAtMs = nowMs + this.options.retryMs
    if (this.isLeased(nowMs)) this.send(message)
    else for (const to of this.candidates) this.outgoing.push({ to, message })
  }

  private onLease(nowMs: number, from: string, lease: Lease): void {
    const { state } = this
    // The lease counts from when this cache asked for it, so it ends here before it ends at the directory.
    const untilMs = lease.sentAtMs + lease.forMs * (1 - driftShare)
    // A damaged time would keep the renewal due for ever.
    if (!Number.isFinite(untilMs)) return
    if (lease.nonce !== this.nonce() || untilMs <= Math.max(nowMs, state.leasedUntilMs)) return
    if (lease.session !== state.session?.id) this.clear()
    state.session = { id: lease.session, directory: from }
    state.leasedUntilMs = untilMs
    state.renewAtMs = lease.sentAtMs + Math.max(lease.forMs / 3, this.options.retryMs)
    state.clockOffsetMs = lease.clockMs - lease.sentAtMs
    for (const key of state.waiting.keys()) this.serve(nowMs, key)
  }

  private clear(): void {
    const { state } = this
    state.session = undefined
    state.generation += 1
    state.leasedUntilMs = 0
    state.renewAtMs = 0
    state.lines.clear()
    state.transient.clear()
    this.events.push({ kind: 'cleared' })
  }

  private begin(nowMs: number, id: string, key: string, operation: Operation<Value>): void {
    const { waiting } = this.state
    waiting.set(key, (waiting.get(key) ?? new Map()).set(id, operation))
    this.serve(nowMs, key)
  }

  /** Serves the requests of a key in order, and acquires the line for the first one that misses. */
  private serve(nowMs: number, key: string): void {
    if (!this.isLeased(nowMs)) return
    const line = this.state.lines.get(key)
    for (const [id, operation] of this.state.waiting.get(key) ?? []) {
      const wants = operation.kind === 'get' ? 'S' : 'M'
      if (line === undefined || line.state === 'I' || (line.state === 'S' && wants === 'M')) {
        this.acquire(nowMs, key, wants)
        return
      }
      if (operation.kind !== 'get') {
        line.value = operation.kind === 'set' ? operation.value : operation.change(line.value)
        line.state = 'M'
        this.events.push({ kind: 'changed', key })
      }
      line.isUsed = true
      this.cancel(id, key)
      this.events.push({ kind: 'answered', id, key, value: line.value })
    }
  }

  private acquire(nowMs: number, key: string, wants: 'S' | 'M'): void {
    const { lines, transient } = this.state
    if (transient.has(key)) return
    const line: Line<Value> = lines.get(key) ?? {
      state: 'I',
      value: undefined,
      sequence: 0,
      asked: undefined,
      isWritingBack: false,
      sentAtMs: nowMs,
      isUsed: true,
    }
    line.asked = { request: ++this.state.requests, wants }
    lines.set(key, line)
    transient.add(key)
    this.sendAcquire(nowMs, key, line)
  }

  private onGrant(nowMs: number, { key, request, sequence, state, value }: Grant<Value>): void {
    const { lines, transient } = this.state
    const line = lines.get(key)
    if (line?.asked?.request !== request) return
    const { recall } = line.asked
    Object.assign(line, { state, value, sequence, asked: undefined })
    transient.delete(key)
    this.serve(nowMs, key)
    if (recall) this.onRecall(nowMs, recall)
    for (;;) {
      const victim = this.victim(lines.size - transient.size > this.options.linesMax)
      if (victim === undefined) break
      this.evict(nowMs, victim)
    }
  }

  private onRecall(nowMs: number, recall: Recall): void {
    const { session, key, request, sequence, keeps } = recall
    const line = this.state.lines.get(key)
    if (line?.asked?.request === request) line.asked.recall = recall
    else if (line?.sequence === sequence) this.downgrade(nowMs, key, line, keeps)
    // The line was evicted, or the grant answered the duplicate of an old request.
    else this.send({ kind: 'release', session, key, sequence, keeps: 'I' })
  }

  private downgrade(nowMs: number, key: string, line: Line<Value>, keeps: 'S' | 'I'): void {
    const { lines, transient } = this.state
    if (line.state === 'M') {
      line.isWritingBack = true
      transient.add(key)
    }
    if (line.state !== 'I') line.state = keeps
    this.sendRelease(nowMs, key, line)
    if (keeps === 'S') return
    this.events.push({ kind: 'changed', key })
    if (!transient.has(key)) lines.delete(key)
  }

  private onReleased(nowMs: number, key: string, sequence: number): void {
    const { lines, transient } = this.state
    const line = lines.get(key)
    if (line?.sequence !== sequence || !line.isWritingBack) return
    line.isWritingBack = false
    transient.delete(key)
    if (line.state === 'I') lines.delete(key)
    this.serve(nowMs, key)
  }

  private sendAcquire(nowMs: number, key: string, line: Line<Value>): void {
    const { session } = this.state
    if (!session || !line.asked) return
    const { request, wants } = line.asked
    line.sentAtMs = nowMs
    this.send({ kind: 'acquire', session: session.id, key, request, wants })
  }

  private sendRelease(nowMs: number, key: string, line: Line<Value>): void {
    const { session } = this.state
    if (!session) return
    const { sequence, value, isWritingBack } = line
    const keeps = line.state === 'S' ? 'S' : 'I'
    const release = { kind: 'release', session: session.id, key, sequence, keeps } as const
    if (isWritingBack) line.sentAtMs = nowMs
    this.send(isWritingBack ? { ...release, modified: { value } } : release)
  }

  private send(message: ToDirectory<Value>): void {
    const { session } = this.state
    if (session) this.outgoing.push({ to: session.directory, message })
  }
}
