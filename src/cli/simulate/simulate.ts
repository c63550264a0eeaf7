/**
 * `holdfast simulate` runs a scenario over many seeds, and reports the first failure with instructions to reproduce it.
 */
import process from 'node:process'
import { explainFailure, progressLine, reportHung } from './failure-report.ts'
import { ledgerCommand } from './ledger.ts'
import { knownScenarios } from './load-scenario.ts'
import type { SimulateRequest } from './request.ts'
import { runSeeds, type SeedSource } from './seed-pool.ts'
import type { SeedFailure } from './seed-worker.ts'
import { summary } from './summary.ts'

/** @returns the exit code. */
export async function listScenarios(): Promise<number> {
  const known = await knownScenarios()
  const width = Math.max(...known.map(([name]) => name.length))
  const names = known.map(([name, about]) => `  ${name.padEnd(width)}  ${about}`)
  process.stdout.write(
    `usage: holdfast simulate FILE|NAME [options], see --help\n\nbuilt-in scenarios:\n${names.join('\n')}\n`,
  )
  return 0
}

/**
 * @returns the exit code: 0 or 1.
 * @throws {InvalidArgumentError} if the request is invalid.
 */
export async function simulateCommand(request: SimulateRequest, asJson: boolean): Promise<number> {
  if (request.ledger !== undefined) return ledgerCommand(request, request.ledger)
  const sum = summary()
  // The pool drops results after a failed seed, so the last reported failure has the lowest index.
  let failure: SeedFailure | undefined
  let hung: number | undefined
  const showing = progressLine(() => sum.line())
  try {
    await runSeeds(request, consecutive(request), {
      ran(_, report) {
        sum.add(report)
        if (report.failure === undefined) return
        failure = report.failure
        hung = undefined
      },
      hung(_, seed) {
        hung = seed
        failure = undefined
      },
    })
  } finally {
    showing.stop()
  }
  const explained = failure === undefined ? undefined : await explainFailure(request, failure)
  if (asJson) {
    const isGood = failure === undefined && hung === undefined && sum.sums.counted > 0
    const told = { verdict: isGood ? 'ok' : 'failed', ...sum.sums, failure: explained?.json, hung }
    process.stdout.write(`${JSON.stringify(told)}\n`)
    return isGood ? 0 : 1
  }
  process.stdout.write(`${sum.line()}\n`)
  if (explained !== undefined) process.stdout.write(`${explained.text}\n`)
  else if (hung !== undefined) reportHung(request, hung)
  else return sum.verdict(process.stdout)
  return 1
}

/** Yields consecutive seeds until the count or the time limit is reached. */
function consecutive({ firstSeed, seeds, minutes }: SimulateRequest): SeedSource {
  const endMs = minutes === undefined ? Number.POSITIVE_INFINITY : Date.now() + minutes * 60_000
  let index = 0
  return () => {
    if (index >= seeds || Date.now() >= endMs) return undefined
    const next = { index, seed: firstSeed + index }
    index++
    return next
  }
}
