/**
 * A worker thread that runs seeds one at a time. It announces each seed, so that the watchdog knows which one hangs.
 */

import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import type { SimulateOptions, SimulationReport } from '../../../testing/simulator/world.ts'
import { simulate } from '../../../testing/world.ts'
import { loadScenario } from './load-scenario.ts'
import type { SimulateRequest } from './request.ts'

/** A batch to run, or `'leave'` to exit after the current seed. */
export type WorkerCommand = SeedBatch | 'leave'

export interface SeedBatch {
  readonly seeds: readonly { readonly index: number; readonly seed: number }[]
  /** Whether to shrink and render a failure. This takes seconds, so only the reported failure gets it. */
  readonly explain: boolean
}

export type WorkerMessage =
  | { readonly kind: 'ready' }
  | { readonly kind: 'begun'; readonly index: number; readonly seed: number }
  | { readonly kind: 'ran'; readonly index: number; readonly report: SeedReport }
  | { readonly kind: 'broken'; readonly message: string; readonly isUsage: boolean }

/** A report that can be cloned between threads. */
export interface SeedReport extends Omit<SimulationReport, 'failures'> {
  readonly failure: SeedFailure | undefined
}

export interface SeedFailure {
  readonly seed: number
  readonly name: string
  readonly message: string
  readonly atMs: number
  /** JSON, if there is anything to replay. */
  readonly fixture: string | undefined
  readonly text: string
  /** Empty unless `explain` was set. */
  readonly html: string
}

if (parentPort !== null) await serve(parentPort, workerData as SimulateRequest)

async function serve(port: MessagePort, request: SimulateRequest): Promise<void> {
  const send = (message: WorkerMessage): void => port.postMessage(message)
  let busy = false
  let isStopping = false

  async function run({ seeds, explain }: SeedBatch): Promise<void> {
    for (const { index, seed } of seeds) {
      if (isStopping) return
      send({ kind: 'begun', index, seed })
      const report = await simulate(optionsFor(seed, explain, request, options), scenario)
      send({ kind: 'ran', index, report: await toSeedReport(report, explain) })
    }
  }
  function reportError(error: unknown): void {
    const outcome = (error as { readonly outcome?: unknown } | null)?.outcome
    const message = errorMessage(error)
    send({ kind: 'broken', message, isUsage: outcome === 'invalid' })
  }

  const loaded = await loadScenario(request.target).catch(reportError)
  if (loaded === undefined) return
  const { scenario, options } = loaded
  port.on('message', async (command: WorkerCommand) => {
    if (command === 'leave') isStopping = true
    else {
      busy = true
      await run(command).then(() => send({ kind: 'ready' }), reportError)
      busy = false
    }
    // Closing the port lets the thread exit.
    if (isStopping && !busy) port.close()
  })
  send({ kind: 'ready' })
}

function optionsFor(
  seed: number,
  explain: boolean,
  { faults, plan, twice }: SimulateRequest,
  defaults: SimulateOptions,
): SimulateOptions {
  return {
    ...defaults,
    ...(faults === undefined ? {} : { faults }),
    ...(plan === undefined ? {} : { plan }),
    ...(twice ? { twiceEvery: 1 } : {}),
    seeds: 1,
    firstSeed: seed,
    failuresMax: 1,
    shrink: explain && plan === undefined,
  }
}

async function toSeedReport(
  { failures, ...rest }: SimulationReport,
  explain: boolean,
): Promise<SeedReport> {
  const [failure] = failures
  if (failure === undefined) return { ...rest, failure: undefined }
  const { seed, name, message, atMs, fixture, trace } = failure
  const timeline = explain ? await failure.timeline?.() : undefined
  return {
    ...rest,
    failure: {
      seed,
      name,
      message,
      atMs,
      fixture: fixture === undefined ? undefined : JSON.stringify(fixture),
      text: timeline?.text() ?? trace.slice(-40).join('\n'),
      html: timeline?.html() ?? '',
    },
  }
}
