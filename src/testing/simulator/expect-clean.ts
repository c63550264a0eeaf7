/**
 * Asserts that a simulation passed. The error says how to replay a failure.
 */
import type { Fault, SimulationFailure, SimulationReport } from './world.ts'

export interface CleanOptions {
  /** Seeds that a checker may leave undecided. Default 0: an undecided seed does not pass. */
  readonly undecidedMax?: number
}

/**
 * Throws unless a simulation passed. The error says how to replay a failure.
 *
 * @param countingMin how many seeds must have counted (see `SimulationReport.seedsThatCount`); default 1.
 * @throws {SimulationError} a seed failed, a checker could not decide, or too few seeds did anything.
 */
export function expectClean(
  report: SimulationReport,
  countingMin = 1,
  { undecidedMax = 0 }: CleanOptions = {},
): SimulationReport {
  const [failure] = report.failures
  if (failure !== undefined) throw new SimulationError(formatFailure(failure), failure)
  const undecided = Object.entries(report.undecided).sort(([, left], [, right]) => right - left)
  const undecidedCount = undecided.reduce((sum, [, seeds]) => sum + seeds, 0)
  if (undecidedCount > undecidedMax) {
    const lines = undecided.map(
      ([checker, seeds]) => `\n  ${seeds} ${seeds === 1 ? 'seed' : 'seeds'}: ${checker}`,
    )
    throw new SimulationError(`a checker could not decide:${lines.join('')}`, undefined)
  }
  if (report.seedsThatCount >= countingMin) return report
  const reasons = Object.entries(report.notCounted).map(([why, seeds]) => `\n  ${seeds}: ${why}`)
  throw new SimulationError(
    `only ${report.seedsThatCount} of ${report.seeds} seeds did something; expected ${countingMin}` +
      reasons.join(''),
    undefined,
  )
}

/** A simulated run failed; the message has the seed, the faults and the end of the trace. */
export class SimulationError extends Error {
  override readonly name = 'SimulationError'
  readonly failure: SimulationFailure | undefined

  constructor(message: string, failure: SimulationFailure | undefined) {
    super(message, failure?.error === undefined ? undefined : { cause: failure.error })
    this.failure = failure
  }
}

const linesShown = 60

/** @param replay replaces the default instructions for replaying the failure. */
export function formatFailure(
  failure: SimulationFailure,
  replay: string = `simulate({ firstSeed: ${failure.seed}, … the same options }, …)`,
): string {
  const { seed, name, message, trace, atMs, fixture } = failure
  const faults = failure.shrunkFaults ?? failure.faults
  return [
    `seed ${seed} failed at ${atMs} ms: ${name}: ${message}`,
    `replay: ${replay}`,
    faults.length === 0 ? 'no faults' : `faults:\n${faults.map(formatFault).join('\n')}`,
    ...(fixture === undefined
      ? []
      : [`to keep it, replay this as \`plan\`: ${JSON.stringify(fixture)}`]),
    `the last of the trace:\n${trace.slice(-linesShown).join('\n')}`,
  ].join('\n')
}

function formatFault(fault: Fault): string {
  return `  ${JSON.stringify(fault)}`
}
