/**
 * A worker from its start until it is closed. It connects these parts:
 * - The `FetchPlanner` decides when to fetch jobs, and how many.
 * - The `JobExecutor` runs the leased jobs. Its `Heartbeats` renew their leases, and its `ResultWriter` collects their results.
 * - The node's dispatcher sends the results and the next fetch to the store in one round trip, called an exchange.
 *
 * The dispatcher drives it: when `dueAtMs` has come, it calls `nextRequest`, and then either `onResponse` or `onError`. After an
 * error, the worker backs off and sends the same writes again.
 *
 * A job can also arrive by an eager start, when this process adds it: see `offerSlot`.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { Exchange, LeaseTerms } from '../../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import { backoffMs } from '../../../../core/runtime/backoff.ts'
import { type Outage, trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'
import { QuotaAdmission } from '../quotas/admission.ts'
import { type EagerWorker, getStoreClient, type OfferedSlot } from '../store/store-client.ts'
import { getWindDown, type WindDown } from '../waiting/wind-down.ts'
import { type DispatchedWorker, type Registration, registerWorker } from './dispatcher.ts'
import { JobExecutor } from './executor.ts'
import { FetchPlanner, type FetchRequest, retryMaxMs } from './fetch-planner.ts'
import { countsNoAttempt, hasLostLease } from './lease-format.ts'
import { getLiveLimits } from './live-limits.ts'
import { findLateAdd, type LostTake, recoverLostTake } from './lost-take.ts'
import type { OutgoingWrites } from './result-writer.ts'
import { type SharedSlots, shareSlots } from './shared-slots.ts'

export interface WorkerContext {
  readonly task: string
  readonly signal: AbortSignal
  readonly announced: { readonly id: string; readonly concurrency: number }
  /** Call this when what the worker announces has changed. */
  announce(): void
}

interface SentRequest {
  readonly outgoing: OutgoingWrites
  readonly fetch: FetchRequest
}

export class RunningWorker implements DispatchedWorker, EagerWorker {
  readonly name: string
  readonly executor: JobExecutor
  readonly quotas: QuotaAdmission | undefined
  readonly #client: JobClient
  readonly #options: WorkerOptions
  readonly #store: JobStore
  readonly #context: WorkerContext
  readonly #planner: FetchPlanner
  readonly #outage: Outage
  readonly #backoff: LostTake['backoff']
  readonly #windDown: WindDown | undefined
  readonly #sharedSlots: SharedSlots | undefined
  readonly #registration: Registration
  readonly #subscriptions: readonly (() => void)[]
  /** Stays set until the whole response is handled, so that a drain cannot finish before its jobs are added. */
  #inFlight: SentRequest | undefined
  #failures = 0
  #retryAtMs = 0
  /** The number of searches for the jobs of a take whose response was lost. The worker fetches nothing meanwhile. */
  #recoveries = 0
  /** The number of slots that are kept for eager starts in flight. */
  #offeredSlots = 0
  /** Set from the start of a graceful shutdown. The worker then only sends the writes of its remaining jobs. */
  #onDrained: (() => void) | undefined

  constructor(client: JobClient, options: WorkerOptions, store: JobStore, context: WorkerContext) {
    const { node, name, kind } = client.options
    const { task, signal, announced, announce } = context
    const storeClient = getStoreClient(node, store, name)
    this.name = name
    this.#client = client
    this.#options = options
    this.#store = store
    this.#context = context
    this.#outage = trackOutage(node, {
      task,
      fields: { kind, name },
      responseTimeoutMs: 3_500,
      signal,
    })
    this.#backoff = { baseMs: 50, capMs: retryMaxMs(options.ttlMs), jitter: 'equal' }
    const listener = { onOpened: () => this.#takeSoon(), onWaitsChanged: announce }
    this.quotas = options.quotasOf && new QuotaAdmission(client.options, listener)
    this.#planner = new FetchPlanner(client.options, options, store, announced.id, {
      limits: getLiveLimits(client),
      quotas: this.quotas,
      listJobsUsingPermits: () => this.executor.listJobsUsingPermits(),
    })
    this.executor = new JobExecutor(client, options, {
      store,
      storeClient,
      signal,
      quotas: this.quotas,
      onChange: () => this.#onChange(),
      onFailure: (error) => this.#onFailure(error),
      onNotStarted: (job) => this.#planner.onNotStarted(job),
      onDeferred: (job) => this.#planner.onDeferred(job),
      onPermitFreed: () => this.#planner.onPermitFreed(),
      onReleased: () => this.#planner.markJobsAvailable(),
    })
    this.#windDown = kind === 'workflow' ? getWindDown(node) : undefined
    this.#sharedSlots = shareSlots(node, name, {
      slotsInUse: () => this.executor.slotsInUse + this.#offeredSlots,
      wake: () => this.onJobsAvailable(),
    })
    this.#registration = registerWorker(node.runtime, storeClient, this)
    storeClient.workers.set(name, this)
    this.#subscriptions = [
      ...this.#subscribe(),
      () => storeClient.workers.get(name) === this && storeClient.workers.delete(name),
    ]
  }

  /** Call this when there may be jobs to take, or more slots for them. */
  onJobsAvailable(): void {
    this.#planner.markJobsAvailable()
    this.#registration.wake()
  }

  /** Stops fetching. Resolves when the worker has no jobs and no request in flight. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      this.#onDrained = resolve
      this.quotas?.close()
      this.executor.drain()
      this.#onChange()
    })
  }

  close(reason: Error): void {
    this.#registration.leave()
    this.#sharedSlots?.leave()
    this.quotas?.close()
    this.executor.close(reason)
    for (const unsubscribe of this.#subscriptions) unsubscribe()
  }

  isFailing(): boolean {
    return this.#failures >= 2
  }

  reportIfUnresponsive(roundTrip: Promise<unknown>): void {
    this.#outage.watch(roundTrip)
  }

  dueAtMs(): number {
    if (this.executor.writer.hasWrites) return this.#retryAtMs
    if (this.#isDraining || this.#isRecovering) return Number.POSITIVE_INFINITY
    return Math.max(this.#retryAtMs, this.#planner.dueAtMs(this.#freeSlots(0)))
  }

  nextRequest(nowMs: number): Exchange {
    const outgoing = this.executor.writer.collect(nowMs)
    // The store applies the writes before the take, so the slots that they free are refilled in the same round trip.
    const { freedSlots } = outgoing
    const fetch = this.#isDraining
      ? {}
      : this.#planner.nextRequest(this.#freeSlots(freedSlots), freedSlots > 0, nowMs)
    this.#inFlight = { outgoing, fetch }
    return { writes: outgoing.writes, ...fetch }
  }

  onResponse(response: BatchExchangeResult, sentAtMs: number): void {
    const { outgoing, fetch } = this.#inFlight as SentRequest
    const { options, internals } = this.#client
    const { observer, runtime } = options.node
    this.#failures = 0
    this.#outage.recovered()
    this.#planner.onResponse(fetch, response)
    outgoing.onResponse(response.written)
    const isUncounted = fetch.take?.countedAttemptsMax === countsNoAttempt
    for (const job of response.taken) {
      if (hasLostLease(job)) observer.count('jobLeasesExpired', { name: this.name })
      this.executor.add(job, sentAtMs, isUncounted)
    }
    for (const child of response.unreported)
      runtime.tasks.spawn(
        this.#context.task,
        async () => void (await internals.notifyParent(child)),
      )
    this.#inFlight = undefined
    if (this.#isDraining) this.#onChange()
  }

  onError(error: unknown, sentAtMs: number): void {
    const { outgoing, fetch } = this.#inFlight as SentRequest
    const { kind } = this.#client.options
    this.#inFlight = undefined
    this.#planner.markJobsAvailable()
    if (isRefusedValue(error) && outgoing.writes.length > 0) {
      outgoing.sendSeparately()
      return
    }
    this.#onFailure(error)
    const { take } = fetch
    // The store may have leased jobs to this worker. Workflows let such leases expire, because listing their running runs
    // would also read all sleeping ones.
    if (take && kind === 'job' && outcomeOf(error) === 'unknown') this.#recoverSoon(take, sentAtMs)
    else if (this.#isDraining) this.#onChange()
  }

  offerSlot(id: string): OfferedSlot | undefined {
    // A take in flight may fill every free slot.
    const isAvailable = this.#inFlight?.fetch.take === undefined && this.#freeSlots(0) > 0
    if (!isAvailable || this.#failures > 0 || this.quotas !== undefined) return undefined
    const terms = this.#planner.nextEagerLease()
    if (terms === undefined) return undefined
    const { clock, timers } = this.#client.options.node.runtime
    const sentAtMs = clock.monotonicMs()
    this.#offeredSlots += 1
    // Deferred, so that `begin` resolves before the handler starts, and the handler does not inherit the caller's async context.
    const endOffer = (useSlot: () => void): void =>
      (timers.deferIsolated ?? timers.defer)(() => {
        this.#offeredSlots -= 1
        if (this.#context.signal.aborted) return
        useSlot()
        this.#onChange()
      })
    return {
      terms,
      onResponse: (taken) =>
        endOffer(() => {
          if (taken === undefined) return
          // The concurrency may have been lowered meanwhile.
          if (this.#freeSlots(0) > 0) this.executor.add(taken, sentAtMs, false)
          else this.executor.giveBack(taken, sentAtMs)
        }),
      onError: (error) =>
        endOffer(() => {
          if (outcomeOf(error) === 'unknown') this.#recoverSoon(terms, sentAtMs, id)
        }),
    }
  }

  get #isRecovering(): boolean {
    return this.#recoveries > 0
  }

  get #isDraining(): boolean {
    return this.#onDrained !== undefined
  }

  /** How many jobs it may fetch, once `freedSlots` have been freed. */
  #freeSlots(freedSlots: number): number {
    const { slotsInUse, startingCount } = this.executor
    if (this.#isDraining || this.#isRecovering || this.#windDown?.isPaused) return 0
    if (this.#planner.mustWaitForStarts(startingCount)) return 0
    const usedByOthers = this.#sharedSlots?.usedByOthers() ?? 0
    const used = usedByOthers + slotsInUse + this.#offeredSlots
    return this.#context.announced.concurrency - used + freedSlots
  }

  /** @returns the functions that unsubscribe. */
  #subscribe(): (() => void)[] {
    const onLocal = {
      added: (): void => {
        this.#planner.onLocalAdd()
        this.#registration.wake()
      },
      ready: (): void => this.onJobsAvailable(),
      interrupted: (): void => this.executor.heartbeats.probeSoon(),
    }
    const subscriptions = [
      this.#store.watch(this.name, 'ready', () => {
        this.#planner.onNotification()
        this.#registration.wake()
      }),
      this.#store.watch(this.name, 'interrupted', onLocal.interrupted),
      this.#client.internals.localNotifications.add((notification) => onLocal[notification]()),
      getLiveLimits(this.#client).changes.add(() => {
        this.#takeSoon()
        this.#context.announce()
      }),
    ]
    if (this.#windDown)
      subscriptions.push(this.#windDown.changes.add(() => this.#onWindDownChange()))
    return subscriptions
  }

  #takeSoon(): void {
    this.#planner.requestTake()
    this.#registration.wake()
  }

  #onChange(): void {
    this.#registration.wake()
    if (this.#onDrained === undefined) return
    this.#sharedSlots?.wakeOthers()
    const mayGetJobs = this.#isRecovering || this.#inFlight !== undefined || this.#offeredSlots > 0
    if (this.executor.isIdle && !mayGetJobs) this.#onDrained()
  }

  #onWindDownChange(): void {
    if (this.#isDraining) return
    if (this.#windDown?.isPaused) {
      this.executor.drain()
      return
    }
    this.executor.resume()
    this.onJobsAvailable()
  }

  #onFailure(error: unknown): void {
    const { clock, random } = this.#client.options.node.runtime
    this.#failures += 1
    this.#planner.onFailure()
    const retryMs = backoffMs(this.#backoff, random, 'job-worker', this.#failures)
    this.#retryAtMs = clock.monotonicMs() + retryMs
    this.#outage.failed(error, { retryMs: Math.round(retryMs) })
  }

  /** @param id of the job, if the lost take was an eager start. */
  #recoverSoon({ lease, countedAttemptsMax }: LeaseTerms, sentAtMs: number, id?: string): void {
    const { signal, task } = this.#context
    const isUncounted = countedAttemptsMax === countsNoAttempt
    const retry = { outage: this.#outage, backoff: this.#backoff, signal }
    const lost = { lease, sentAtMs, isUncounted, id, ...retry }
    this.#recoveries += 1
    this.#client.options.node.runtime.tasks.spawn(task, async () => {
      const jobs = await recoverLostTake(this.#client, this.#store, this.#options, lost)
      for (const job of jobs) this.executor.add(job, sentAtMs, isUncounted)
      this.#recoveries -= 1
      this.#onChange()
      if (id === undefined || jobs.length > 0) return
      const late = await findLateAdd(this.#client, this.#store, this.#options, { ...lost, id })
      if (late !== undefined && !signal.aborted) this.executor.giveBack(late, sentAtMs)
    })
  }
}
