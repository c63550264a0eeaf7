/**
 * `holdfast simulate` runs a scenario over many seeds, and reports the first failure with instructions to reproduce it.
 */
import process from 'node:process'
import { explainFailure, reportHung, startProgress } from './failure-report.ts'
import { runLedger } from './ledger.ts'
import { listBuiltIn } from './load-scenario.ts'
import type { SimulateRequest } from './request.ts'
import { runSeeds, type SeedSource } from './seed-pool.ts'
import type { SeedFailure } from './seed-worker.ts'
import { createSummary } from './summary.ts'

/** @returns the exit code. */
export async function listScenarios(): Promise<number> {
  const scenarios = await listBuiltIn()
  const width = Math.max(...scenarios.map(([name]) => name.length))
  const names = scenarios.map(([name, about]) => `  ${name.padEnd(width)}  ${about}`)
  process.stdout.write(
    `usage: holdfast simulate FILE|NAME [options], see --help\n\nbuilt-in scenarios:\n${names.join('\n')}\n`,
  )
  return 0
}

/**
 * @returns the exit code: 0 or 1.
 * @throws {InvalidArgumentError} if the request is invalid.
 */
export async function runSimulate(request: SimulateRequest, asJson: boolean): Promise<number> {
  if (request.ledger !== undefined) return runLedger(request, request.ledger)
  const totals = createSummary()
  // The pool drops results after a failed seed, so the last reported failure has the lowest index.
  let failure: SeedFailure | undefined
  let hung: number | undefined
  const progress = startProgress(() => totals.formatProgress())
  try {
    await runSeeds(request, consecutiveSeeds(request), {
      onResult(_, report) {
        totals.add(report)
        if (report.failure === undefined) return
        failure = report.failure
        hung = undefined
      },
      onHang(_, seed) {
        hung = seed
        failure = undefined
      },
    })
  } finally {
    progress.stop()
  }
  const explained = failure === undefined ? undefined : await explainFailure(request, failure)
  if (asJson) {
    const isGood = failure === undefined && hung === undefined && totals.sums.counted > 0
    const result = {
      verdict: isGood ? 'ok' : 'failed',
      ...totals.sums,
      failure: explained?.json,
      hung,
    }
    process.stdout.write(`${JSON.stringify(result)}\n`)
    return isGood ? 0 : 1
  }
  process.stdout.write(`${totals.formatProgress()}\n`)
  if (explained !== undefined) process.stdout.write(`${explained.text}\n`)
  else if (hung !== undefined) reportHung(request, hung)
  else return totals.printVerdict(process.stdout)
  return 1
}

/** Yields consecutive seeds until the count or the time limit is reached. */
function consecutiveSeeds({ firstSeed, seeds, minutes }: SimulateRequest): SeedSource {
  const endMs = minutes === undefined ? Number.POSITIVE_INFINITY : Date.now() + minutes * 60_000
  let index = 0
  return () => {
    if (index >= seeds || Date.now() >= endMs) return undefined
    const next = { index, seed: firstSeed + index }
    index++
    return next
  }
}
