/**
 * Runs seeds on a pool of threads. Seeds are assigned in order, and after a failure all earlier seeds still finish, so the
 * reported failure does not depend on the number of threads. The watchdog runs on the main thread, where it can stop a
 * scenario that blocks its event loop.
 */
import { Worker } from 'node:worker_threads'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { SimulateRequest } from './request.ts'
import type { SeedReport, WorkerCommand, WorkerMessage } from './seed-worker.ts'

export interface SeedPoolEvents {
  /** `index` is the seed's position in the order of assignment. */
  onResult(index: number, report: SeedReport): void
  /** Called when a seed has timed out and its thread is terminated. */
  onHang(index: number, seed: number): void
}

/** Returns the next seed, or `undefined` at the end. */
export type SeedSource = () => { readonly index: number; readonly seed: number } | undefined

/** Small batches let all threads finish at about the same time. */
const batchSizeMax = 8

/**
 * Runs until all seeds are done, or one has failed and all before it are done.
 * @throws {InvalidArgumentError} the scenario cannot be loaded, or an option is out of range.
 */
export async function runSeeds(
  request: SimulateRequest,
  source: SeedSource,
  events: SeedPoolEvents,
): Promise<void> {
  let failedAt = Number.POSITIVE_INFINITY
  const size = Math.max(
    1,
    Math.min(batchSizeMax, Math.floor(request.seeds / (2 * request.workers))),
  )
  const pool: Pool = {
    nextBatch() {
      if (failedAt < Number.POSITIVE_INFINITY) return undefined
      const seeds: { readonly index: number; readonly seed: number }[] = []
      while (seeds.length < size) {
        const next = source()
        if (next === undefined) break
        seeds.push(next)
      }
      return seeds.length === 0 ? undefined : { seeds, explain: false }
    },
    isAfterFailure: (index) => index > failedAt,
    onResult(index, report) {
      if (index > failedAt) return
      if (report.failure !== undefined) failedAt = index
      events.onResult(index, report)
    },
    onHang(index, seed) {
      if (index > failedAt) return
      failedAt = index
      events.onHang(index, seed)
    },
  }
  const threads = Math.min(request.workers, request.seeds)
  await Promise.all(Array.from({ length: threads }, () => runThread(request, pool)))
}

/** Reruns one seed to shrink its failure and render the timeline. */
export async function explainSeed(
  request: SimulateRequest,
  seed: number,
): Promise<SeedReport | undefined> {
  let result: SeedReport | undefined
  const batches: WorkerCommand[] = [{ seeds: [{ index: 0, seed }], explain: true }]
  await runThread(request, {
    nextBatch: () => batches.pop(),
    isAfterFailure: () => false,
    onResult(_, report) {
      result = report
    },
    onHang() {},
  })
  return result
}

interface Pool extends SeedPoolEvents {
  nextBatch(): WorkerCommand | undefined
  /** Whether an earlier seed has failed, which makes this one irrelevant. */
  isAfterFailure(index: number): boolean
}

/**
 * Runs one thread until it exits. The thread sends `ready` whenever it wants a batch, and `begun` and `ran` around each seed. If
 * it sends nothing for `seedSecondsMax`, its current seed has hung.
 */
function runThread(request: SimulateRequest, pool: Pool): Promise<void> {
  const worker = new Worker(new URL('./seed-worker.js', import.meta.url), { workerData: request })
  let current = { index: -1, seed: request.firstSeed }
  let lastMessageMs = Date.now()
  let failure: Error | undefined
  let isStopping = false
  // Terminating a thread inside a SQLite call can crash the process, so the thread is asked to exit after its current seed.
  const stop = (): void => {
    if (!isStopping) worker.postMessage('leave' satisfies WorkerCommand)
    isStopping = true
  }
  return new Promise<void>((resolve, reject) => {
    const watchdog = setInterval(() => {
      if (pool.isAfterFailure(current.index)) stop()
      if (Date.now() - lastMessageMs < request.seedSecondsMax * 1_000) return
      clearInterval(watchdog)
      if (!pool.isAfterFailure(current.index)) pool.onHang(current.index, current.seed)
      worker.terminate().then(
        () => resolve(),
        () => resolve(),
      )
    }, 250)
    worker.on('error', (error: Error) => {
      failure ??= error
    })
    worker.on('exit', () => {
      clearInterval(watchdog)
      if (failure === undefined) resolve()
      else reject(failure)
    })
    worker.on('message', (message: WorkerMessage) => {
      lastMessageMs = Date.now()
      if (message.kind === 'begun') current = message
      else if (message.kind === 'ran') pool.onResult(message.index, message.report)
      else if (message.kind === 'broken') {
        failure ??= toError(message)
        stop()
      } else {
        const batch = pool.nextBatch()
        if (batch === undefined) stop()
        else worker.postMessage(batch)
      }
      if (pool.isAfterFailure(current.index)) stop()
    })
  })
}

function toError({ message, isUsage }: { message: string; isUsage: boolean }): Error {
  return isUsage ? new InvalidArgumentError(message) : new Error(message)
}
