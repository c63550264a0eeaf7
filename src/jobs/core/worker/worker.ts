/**
 * A worker: from `start()` until `stop()` it exchanges with the store, one round trip at a time. Each carries the results,
 * steps and heartbeats that have piled up, and brings as many jobs as slots are free.
 */
import { outcomeOf } from '../../../errors.ts'
import type { JobStore } from '../../../ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { Part } from '../../../ports/node.ts'
import { withoutContext } from '../../../runtime/lifecycle/continuation.ts'
import { lifecycle } from '../../../runtime/lifecycle/lifecycle.ts'
import { outage } from '../../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { settledWithin } from '../../../runtime/sleep.ts'
import type { JobCore, WorkerOptions } from '../core-contract.ts'
import { HeldJobs } from './held-jobs.ts'
import { seeker } from './seeker.ts'

/** How long the last writes may take when the worker stops. What they miss is taken over after `ttlMs`. */
const lastAnswersMs = 2_000
/** Leases are checked at most this often, however many signals and cancellations there are. */
const checkEveryMs = 20

export function jobWorker(core: JobCore, options: WorkerOptions): Part {
  const { node, name, kind } = core.options
  const { runtime, observer } = node
  const { timers, clock } = runtime
  const { concurrency, ttlMs } = options
  const task = `the worker of ${core.subject}`
  const life = lifecycle(task, { drain, close })
  const wake = notifier(timers)
  const held = new HeldJobs(core, options, wake.notify)
  const search = seeker(core.options, ttlMs, () => core.internals.current()?.pollMs ?? 1_000)
  const cleanups: (() => void)[] = []
  let looping: Promise<void> | undefined
  let checkAtMs = Number.POSITIVE_INFINITY
  let checkedAtMs = Number.NEGATIVE_INFINITY
  /** A take whose answer was lost. */
  let unanswered: { readonly lease: string; readonly sentAtMs: number } | undefined

  function heard(hint: 'ready' | 'interrupted', stir = search.stir): void {
    if (hint === 'interrupted') checkAtMs = Math.min(checkAtMs, checkedAtMs + checkEveryMs)
    else stir()
    wake.notify()
  }

  async function exchange(store: JobStore): Promise<void> {
    if (unanswered !== undefined) {
      for (const job of await leasedUnder(store, name, unanswered.lease))
        held.add(job, unanswered.sentAtMs)
      unanswered = undefined
    }
    const { writes, freed, answered } = held.outgoing()
    const slots = concurrency - held.size + freed
    const asked = life.stopping.aborted ? {} : search.ask(slots, freed > 0)
    const sentAtMs = clock.monotonicMs()
    const answer = await store.exchange(name, { writes, ...asked }).catch((error: unknown) => {
      // Those jobs would lose an attempt without having run. A workflow only waits for the lease to expire.
      if (asked.take && kind === 'job' && outcomeOf(error) === 'unknown')
        unanswered = { lease: asked.take.lease, sentAtMs }
      search.stir()
      throw error
    })
    answered(answer.written, sentAtMs)
    search.heard(asked, answer)
    if (writes.some(({ move }) => move?.to === 'release')) search.stir()
    for (const job of answer.taken) held.add(job, sentAtMs)
    for (const child of answer.unreported)
      runtime.tasks.spawn(task, () => core.internals.report(child))
  }

  async function loop(): Promise<void> {
    const { signal, stopping } = life
    const failures = outage(node, { task, fields: { kind, name }, answerWithinMs: 3_500, signal })
    const backoff = { baseMs: 50, capMs: Math.min(5_000, ttlMs / 6), jitter: 'equal' } as const
    const retry = { outage: failures, signal, backoff, stream: 'job-worker' }
    const store = await core.open()
    for (const hint of ['ready', 'interrupted'] as const)
      cleanups.push(store.watch(name, hint, () => heard(hint, search.hinted)))
    while (!signal.aborted && !(stopping.aborted && held.isIdle)) {
      wake.clear()
      const nowMs = clock.monotonicMs()
      // Without hints, a poll is the only way to learn of a cancellation.
      if (nowMs >= Math.min(checkAtMs, checkedAtMs + Math.max(store.pollMs, 1_000))) {
        ;[checkAtMs, checkedAtMs] = [Number.POSITIVE_INFINITY, nowMs]
        held.checkAll()
      }
      const askAtMs = stopping.aborted ? nowMs + 1_000 : search.dueAtMs(concurrency - held.size)
      if (held.hasWrites || askAtMs <= nowMs)
        await retryUntilDone(runtime, retry, () => exchange(store))
      else await wake.wait({ timeoutMs: Math.min(askAtMs, checkAtMs) - nowMs })
      // The handlers that can end in this turn do so first, and their results travel together.
      await new Promise<void>((resolve) => timers.defer(resolve))
    }
  }

  async function drain(drainMs: number, why: Error): Promise<void> {
    if (looping === undefined) return
    held.drain()
    wake.notify()
    await settledWithin(timers, drainMs, looping)
    held.giveBack(why)
    await settledWithin(timers, lastAnswersMs, looping)
  }

  async function close(why: Error): Promise<void> {
    held.close(why)
    wake.notify()
    for (const cleanup of cleanups.splice(0)) cleanup()
    await options.close?.()
  }

  return {
    role: kind === 'job' ? 'source' : 'worker',
    ...life.running,
    async start() {
      await Promise.all([core.open(), options.open?.()])
      if (life.stopping.aborted || looping !== undefined) return
      const snapshot = () => ({ kind, name, inFlight: held.size, concurrency })
      cleanups.push(
        core.internals.localHints.add(heard),
        observer.snapshot(`job-workers/${name}`, snapshot),
      )
      const running = withoutContext(timers, loop).catch((error: unknown) => {
        if (!life.stopping.aborted) throw error
      })
      looping = running
      runtime.tasks.spawn(task, () => running)
    },
  }
}

async function leasedUnder(
  store: JobStore,
  name: string,
  lease: string,
): Promise<readonly StoredJob[]> {
  const found: StoredJob[] = []
  const page = {
    status: 'running',
    fromMs: 0,
    toMs: neverMs,
    isNewestFirst: false,
    limit: 200,
  } as const
  for (let listing = await store.list(name, page); ; ) {
    found.push(...listing.jobs.filter((job) => job.lease === lease))
    if (listing.next === undefined) return found
    listing = await store.list(name, { ...page, after: listing.next })
  }
}
