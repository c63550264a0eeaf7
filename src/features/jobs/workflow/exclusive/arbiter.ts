/**
 * The worker of the keys' jobs. Under the lease of a key it reads the new entries, decides, answers the runs, and suspends the
 * job until the next entry, timeout or check. It deletes the job of a key that nobody holds or wants.
 *
 * Each key of `flow.exclusive` is a job, and its journal is the key's *log*. A run appends a request with a *ticket*, a random id
 * (`run-keys.ts`). `KeyQueue` applies the log. The job's lease admits one arbiter at a time, which works in this order:
 * 1. It stores its decision in the log, so that a successor cannot decide otherwise.
 * 2. It appends the answers to the journals of the runs. That is safe to repeat.
 * 3. It stores `answered` and gives up the lease in one write, which fails if the log has grown.
 *
 * A *check* reads the runs that hold the key, to find those that have ended without a release, and to report a deadlock.
 */
import { ClosedError } from '../../../../core/errors/errors.ts'
import { exclusiveKeysName } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded, type JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import type { Claim, JobClient } from '../../core/internal-types.ts'
import { createJobClient } from '../../core/job-client.ts'
import { createWorker } from '../../core/worker/worker.ts'
import { inBatches } from '../children/child-client.ts'
import { findDeadlock } from './deadlock.ts'
import { type CheckPlan, type KeyEntry, KeyQueue } from './key-queue.ts'
import { getKeyStore, type KeyStore, keyOf } from './key-store.ts'

/** The interval between checks starts again at its minimum after each change, and then doubles. */
const checkMs = {
  withWaiters: { min: 2_000, max: 3_600_000 },
  withoutWaiters: { min: 60_000, max: 86_400_000 },
} as const
/** A log is rewritten when it has this many entries more than twice its requests, which keeps the cost of a request constant. */
const slackEntries = 100
/** A snapshot is one write, so a longer queue is compacted only when it has shrunk. */
const snapshotRequestsMax = 20_000
/** A shorter log is read in about the time of a round trip. */
const cached = { entriesMin: 32, keysMax: 200 } as const

/** Starts this node's arbiter, unless it runs already or the node is stopping. */
export async function startArbiter(node: HoldfastNode, ttlMs: number): Promise<void> {
  const name = exclusiveKeysName
  if (node.findPart('workflow worker', name) !== undefined) return
  const { client } = node.part('exclusive keys', name, {}, () => {
    const options = { node, name, kind: 'workflow', retainMs: 0, isPublished: false } as const
    const created = createJobClient(options)
    // A key that becomes idle is no run that has ended, so it is not counted.
    const client: JobClient = { ...created, internals: { ...created.internals, onEnded() {} } }
    return { ...createLifecycle(client.subject, { close: client.close }).running, client }
  })
  // The node does not repeat a late start that has failed.
  await client.open()
  const arbiter = new Arbiter(node)
  try {
    node.part('workflow worker', name, {}, () =>
      createWorker(client, {
        concurrency: 64,
        ttlMs,
        work: (claim) => arbiter.serve(claim),
        beforeRetry: () => 0,
      }),
    )
  } catch (error) {
    if (!(error instanceof ClosedError)) throw error
  }
  getKeyStore(node).onAppended = () => client.internals.localNotifications.notify('ready')
}

const checkedNodes = new WeakSet<HoldfastNode>()

/** After a restart, all runs of a key may be suspended, so that none would start the arbiter. */
export function startArbiterIfUsed(node: HoldfastNode, ttlMs: number): void {
  if (checkedNodes.has(node)) return
  checkedNodes.add(node)
  const task = 'the search for keys of flow.exclusive()'
  const { signal } = node
  const options = {
    outage: trackOutage(node, { task, signal }),
    signal,
    backoff: { baseMs: 100, capMs: 5_000 },
    stream: 'workflow-keys',
    background: true,
    isFinal: (error: unknown) => error instanceof ClosedError,
  }
  async function start(): Promise<void> {
    const names = await (await node.port('jobs')).names()
    if (names.some(({ name }) => name === exclusiveKeysName)) await startArbiter(node, ttlMs)
  }
  // It rejects only when the node stops.
  node.runtime.tasks.spawn(task, () => retryUntilDone(node.runtime, options, start).catch(() => {}))
}

interface CachedQueue {
  readonly queue: KeyQueue
  /** Its last entry. If the log still has that at the same position, it has not been rewritten. */
  readonly last: JournalEntry
}

class Arbiter {
  readonly #node: HoldfastNode
  readonly #store: KeyStore
  /** Without it, each handover would read the whole queue. */
  readonly #cache = new Map<string, CachedQueue>()

  constructor(node: HoldfastNode) {
    this.#node = node
    this.#store = getKeyStore(node)
  }

  async serve(claim: Claim): Promise<void> {
    const queue = await this.#load(claim.job.id)
    const isCheckDue = (queue.check?.atMs ?? Number.POSITIVE_INFINITY) <= this.#nowMs()
    let gone = isCheckDue ? await this.#check(queue) : new Set<string>()
    while (!claim.isDraining) {
      const decision = queue.decide(this.#nowMs(), gone)
      if (decision !== undefined) await this.#append(claim, queue, { type: 'decided', ...decision })
      gone = await this.#answer(queue)
      // A release may have been read along with the decision.
      if (decision !== undefined || gone.size > 0) continue
      if (await this.#suspend(claim, queue, isCheckDue)) return
      await this.#read(claim.job.id, queue)
    }
  }

  #nowMs(): number {
    return Math.floor(this.#node.runtime.clock.wallMs())
  }

  async #load(id: string): Promise<KeyQueue> {
    const known = this.#cache.get(id)
    this.#cache.delete(id)
    if (known !== undefined) {
      const [last, ...later] = await this.#store.readLog(id, known.queue.length - 1)
      if (last?.value === known.last.value) {
        for (const stored of later) known.queue.apply(this.#store.decode(id, stored))
        return known.queue
      }
    }
    const queue = new KeyQueue()
    await this.#read(id, queue)
    return queue
  }

  async #read(id: string, queue: KeyQueue): Promise<void> {
    for (const stored of await this.#store.readLog(id, queue.length))
      queue.apply(this.#store.decode(id, stored))
  }

  async #append(claim: Claim, queue: KeyQueue, entry: KeyEntry): Promise<void> {
    const { id } = claim.job
    const { entries } = await claim.write({ entries: [this.#store.encode(id, entry)] })
    if (entries === queue.length + 1) queue.apply(entry)
    else await this.#read(id, queue)
  }

  /** @returns the tickets that were granted to runs which have ended. */
  async #answer(queue: KeyQueue): Promise<Set<string>> {
    const gone = new Set<string>()
    await inBatches([...queue.unanswered.values()], async (answer) => {
      const isStored = await this.#store.answer(answer)
      if (!isStored && answer.event === 'granted') gone.add(answer.request.ticket)
    })
    queue.unanswered.clear()
    return gone
  }

  /** Reports a deadlock. @returns the tickets of the holders that have left without a release. */
  async #check(queue: KeyQueue): Promise<Set<string>> {
    const gone = new Set<string>()
    let key: string | undefined
    for (const holder of queue.holders.values()) {
      const run = await this.#store.readRun(holder)
      const isRunning = run !== undefined && !hasEnded(run.job.status)
      if (isRunning && run.history === undefined) continue
      const ticket = isRunning ? run.history?.tickets.open.get(holder.ticket) : undefined
      if (ticket === undefined || ticket.state === 'void') gone.add(holder.ticket)
      else key = keyOf(ticket)
    }
    const { check } = queue
    const [holder] = queue.holders.values()
    if (key === undefined || holder === undefined || check === undefined) return gone
    if (gone.size > 0 || check.reportedFor === holder.ticket) return gone
    const cycle = await findDeadlock(this.#store, key, queue)
    if (cycle === undefined) return gone
    const { workflow, id } = holder
    this.#node.observer.event('workflowDeadlocked', { workflow, id, key, cycle })
    queue.check = { ...check, reportedFor: holder.ticket }
    return gone
  }

  /** @returns `false` if the log has grown, and the lease is still held. */
  async #suspend(claim: Claim, queue: KeyQueue, hasChecked: boolean): Promise<boolean> {
    const { id, lease } = claim.job
    const seen = queue.length
    if (queue.size === 0) {
      const ended = await claim.end({ status: 'cancelled', result: '' }, { seen })
      return ended.outcome === 'applied'
    }
    const nowMs = this.#nowMs()
    const check = planCheck(queue, nowMs, hasChecked)
    // A quiet key also forgets the ids of past runs, which `holdfast erase` would find there.
    const isQuiet = queue.hasDeparted && hasChecked && check.everyMs > checkMs.withoutWaiters.min
    const isLong = queue.length > 2 * queue.size + slackEntries
    const clears = (isQuiet || isLong) && queue.size <= snapshotRequestsMax
    const added: KeyEntry[] = clears ? queue.snapshot() : []
    added.push({ type: 'answered', lease, check })
    const entries = added.map((entry) => this.#store.encode(id, entry))
    const inMs = Math.max(1, Math.min(check.atMs, queue.earliestDueMs) - nowMs)
    const written = await claim.release(inMs, { seen, clears, entries, attempt: 0 })
    if (written.outcome === 'behind') return false
    const next = clears ? new KeyQueue() : queue
    for (const entry of added) next.apply(entry)
    if (next.length + next.size < cached.entriesMin) return true
    this.#cache.set(id, { queue: next, last: entries.at(-1) as JournalEntry })
    if (this.#cache.size > cached.keysMax)
      this.#cache.delete(this.#cache.keys().next().value as string)
    return true
  }
}

/** Changes bring the next check forward and never postpone it, so a busy key is checked too. */
function planCheck(queue: KeyQueue, nowMs: number, hasChecked: boolean): CheckPlan {
  const { min, max } = queue.waiters.size > 0 ? checkMs.withWaiters : checkMs.withoutWaiters
  const { check = { atMs: Number.POSITIVE_INFINITY, everyMs: min }, hasChanged } = queue
  const grownMs = hasChecked ? 2 * check.everyMs : check.everyMs
  const everyMs = hasChanged ? min : Math.min(max, Math.max(min, grownMs))
  const atMs = hasChecked ? nowMs + everyMs : Math.min(check.atMs, nowMs + everyMs)
  return { ...check, atMs, everyMs }
}
