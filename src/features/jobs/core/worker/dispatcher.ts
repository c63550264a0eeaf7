/**
 * The fetch loop of a node. It collects a request from each worker that is due, sends them to the store in one round trip, and
 * hands each worker its response.
 *
 * A request is an exchange: it stores the worker's results, and leases as many jobs as the worker has free slots. Each worker
 * has at most one in flight, so batches grow with the load and no job is prefetched.
 *
 * A registered worker is `idle` until `wake` or its timer adds it to `awake`. `flush` then either sets its timer again, if it
 * is not due, or sends its request. It is `in-flight` until the response is handled, and is then woken again.
 */

import type { Exchange } from '../../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult, NamedExchange } from '../../../../core/ports/jobs/job-store.ts'
import { splitOnRefusal } from '../../../../core/primitives/calls/batcher.ts'
import {
  createDeadline,
  createDeadlines,
  type Deadline,
  type Deadlines,
} from '../../../../core/runtime/lifecycle/deadlines.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { requestLengthMax } from '../store/isolated-batch.ts'
import { type StoreClient, writeLength } from '../store/store-client.ts'

export interface DispatchedWorker {
  readonly name: string
  /** Whether the worker's exchanges keep failing. Its requests are then sent alone, in case they are the cause. */
  isFailing(): boolean
  /** The monotonic time at which the worker next has a request to send. */
  dueAtMs(): number
  nextRequest(nowMs: number): Exchange
  reportIfUnresponsive(roundTrip: Promise<unknown>): void
  onResponse(response: BatchExchangeResult, sentAtMs: number): void
  onError(error: unknown, sentAtMs: number): void
}

export interface Registration {
  /** Call this whenever the worker's `dueAtMs` may have changed. */
  wake(): void
  leave(): void
}

interface Member {
  readonly worker: DispatchedWorker
  readonly deadline: Deadline
  state: 'idle' | 'in-flight' | 'left'
}

const sizeMax = { names: 200, writes: 500 } as const
/**
 * Each name in a round trip costs the server more than each job does. After a round trip in which many names had spare slots,
 * the dispatcher pauses for as long as that round trip took, so that the next has more jobs for each name. It does not pause
 * while a name has a backlog, because that name's slots would stay empty meanwhile.
 */
const pacing = { namesMin: 8, pauseMaxMs: 10 } as const
/** A member always has a timer, which keeps the process alive. */
const sleepMaxMs = 60_000

const dispatchers = processWide(
  'dispatcher.dispatchers',
  () => new WeakMap<StoreClient, Dispatcher>(),
)

/** Adds the worker to the dispatcher of this client, which the first worker creates. */
export function registerWorker(
  runtime: Runtime,
  client: StoreClient,
  worker: DispatchedWorker,
): Registration {
  const dispatcher = dispatchers.get(client) ?? new Dispatcher(runtime, client)
  dispatchers.set(client, dispatcher)
  return dispatcher.register(worker)
}

type Outcome = BatchExchangeResult | Error

class Dispatcher {
  readonly #runtime: Runtime
  readonly #inFlightMax: number
  readonly #wakeUps: Deadlines
  readonly #exchange: (
    requests: NamedExchange[],
  ) => Promise<readonly (Outcome | Promise<Outcome>)[]>
  readonly #awake = new Set<Member>()
  #memberCount = 0
  #inFlight = 0
  #isDeferred = false
  #isPaused = false
  /** Only one failing worker has a request in flight at a time, so that failing workers cannot block healthy ones. */
  #failingInFlight: Member | undefined

  constructor(runtime: Runtime, { batch }: StoreClient) {
    this.#runtime = runtime
    // With two, client and server work at the same time, and one slow round trip does not stop the other names.
    this.#inFlightMax = batch.isSerial ? 1 : 2
    this.#wakeUps = createDeadlines(runtime.clock, runtime.timers, { keepsAlive: true })
    this.#exchange = splitOnRefusal<NamedExchange, Outcome>((requests) => batch.exchange(requests))
  }

  register(worker: DispatchedWorker): Registration {
    const deadline = createDeadline(0, (nowMs) => {
      deadline.atMs = nowMs + sleepMaxMs
      this.#wake(member)
    })
    const member: Member = { worker, deadline, state: 'idle' }
    this.#memberCount += 1
    this.#wake(member)
    return { wake: () => this.#wake(member), leave: () => this.#leave(member) }
  }

  #leave(member: Member): void {
    if (member.state === 'left') return
    member.state = 'left'
    this.#awake.delete(member)
    this.#wakeUps.remove(member.deadline)
    this.#memberCount -= 1
    if (this.#memberCount === 0) this.#wakeUps.close()
  }

  #wake(member: Member): void {
    if (member.state !== 'idle') return
    this.#awake.add(member)
    this.#flushSoon()
  }

  /** Defers the flush, so that the results of all handlers that finish in this tick share a round trip. */
  #flushSoon(): void {
    if (this.#isDeferred || this.#isPaused || this.#inFlight === this.#inFlightMax) return
    const { timers } = this.#runtime
    const defer = timers.deferIsolated ?? timers.defer
    this.#isDeferred = true
    defer(() => this.#flush())
  }

  #pause(forMs: number): void {
    if (this.#isPaused) return
    this.#isPaused = true
    this.#runtime.timers.schedule(forMs, () => {
      this.#isPaused = false
      this.#flushSoon()
    })
  }

  #flush(): void {
    this.#isDeferred = false
    const nowMs = this.#runtime.clock.monotonicMs()
    while (!this.#isPaused && this.#inFlight < this.#inFlightMax) {
      const requests = this.#nextBatch(nowMs)
      if (requests.size === 0) return
      void this.#send(requests, nowMs)
    }
  }

  #nextBatch(nowMs: number): Map<Member, NamedExchange> {
    const requests = new Map<Member, NamedExchange>()
    const names = new Set<string>()
    let writes = 0
    let length = 0
    for (const member of this.#awake) {
      const { worker, deadline } = member
      const { name } = worker
      const dueAtMs = worker.dueAtMs()
      if (dueAtMs > nowMs) {
        this.#awake.delete(member)
        deadline.atMs = Math.min(dueAtMs, nowMs + sleepMaxMs)
        this.#wakeUps.add(deadline)
        continue
      }
      if (names.has(name)) continue
      const mustSendAlone = worker.isFailing()
      if (mustSendAlone) {
        if (names.size > 0 || this.#failingInFlight !== undefined) continue
        this.#failingInFlight = member
      }
      const request = worker.nextRequest(nowMs)
      this.#awake.delete(member)
      member.state = 'in-flight'
      names.add(name)
      requests.set(member, { name, exchange: request })
      writes += request.writes.length
      for (const write of request.writes) length += writeLength(write)
      const isFull = names.size === sizeMax.names || writes >= sizeMax.writes
      if (mustSendAlone || isFull || length >= requestLengthMax) break
    }
    return requests
  }

  async #send(requests: Map<Member, NamedExchange>, sentAtMs: number): Promise<void> {
    this.#inFlight += 1
    const sent = [...requests.keys()]
    const roundTrip = this.#exchange([...requests.values()])
    sent[0]?.worker.reportIfUnresponsive(roundTrip)
    let underused = 0
    let hasBacklog = false
    for (const [index, result] of (await roundTrip).entries()) {
      const member = sent[index] as Member
      const outcome = result instanceof Promise ? await result.catch(asError) : result
      if (member.state === 'left') continue
      if (outcome instanceof Error) member.worker.onError(outcome, sentAtMs)
      else member.worker.onResponse(outcome, sentAtMs)
      // Become idle only now, so that the next flush runs after the handlers that this response has started.
      if (member.state === 'in-flight') member.state = 'idle'
      if (outcome instanceof Error) continue
      const { take } = (requests.get(member) as NamedExchange).exchange
      if (take === undefined || !('limit' in take)) continue
      if (outcome.isTruncated || outcome.taken.length === take.limit) hasBacklog = true
      else underused += 1
    }
    this.#inFlight -= 1
    if (this.#failingInFlight === sent[0]) this.#failingInFlight = undefined
    if (!hasBacklog && underused >= Math.max(pacing.namesMin, sent.length / 2))
      this.#pause(Math.min(pacing.pauseMaxMs, this.#runtime.clock.monotonicMs() - sentAtMs))
    // The first names of a round trip can use up its bytes and its time for maintenance, so the order rotates.
    for (const member of [...sent.slice(1), sent[0] as Member]) {
      this.#awake.delete(member)
      this.#wake(member)
    }
    if (this.#awake.size > 0) this.#flushSoon()
  }
}

const asError = (cause: unknown): Error =>
  cause instanceof Error ? cause : new Error('the store has failed', { cause })
