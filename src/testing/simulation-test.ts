/**
 * Runs a scenario as a test. A failing test reports the seed, how to replay it, and the path of its timeline.
 *
 * Vitest, `node:test` and Bun all declare a test with a name, options and a function. The caller passes in `test`, so Holdfast
 * depends on none of them.
 */

import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import process from 'node:process'
import { errorText } from '../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../core/errors/errors.ts'
import { fileMode, folderMode } from '../core/runtime/disk.ts'
import { expectClean, formatFailure, SimulationError } from './simulator/expect-clean.ts'
import type { SimulateOptions, SimulationFailure, SimulationReport } from './simulator/world.ts'
import { type Scenario, simulate } from './world.ts'

/** `test` of Vitest or of `node:test`. */
export type TestFunction = (
  name: string,
  options: { readonly timeout: number },
  body: () => Promise<void>,
) => unknown

export interface SimulationTestOptions extends SimulateOptions {
  /** How many seeds must count (see `SimulationReport.seedsThatCount`). Default: half of them. */
  readonly countingMin?: number
  /** How many seeds a checker may leave undecided. Default 0. */
  readonly undecidedMax?: number
  /** Labels of `world.reached`, and the share of seeds that must reach each, above 0 and up to 1. */
  readonly reachedMin?: Readonly<Record<string, number>>
  /** Guards against hanging. Default: two minutes, and three seconds more for each seed. */
  readonly timeoutMs?: number
  /** The folder for the timeline of a failure, created if needed. Default `simulation-failures`. */
  readonly timelineFolder?: string
}

export type SimulationTest = (
  name: string,
  options: SimulationTestOptions,
  scenario: Scenario,
) => void

/**
 * Creates `simulationTest(name, options, scenario)` from a test runner's `test` function.
 *
 * It runs `options.seeds` seeds (default 100). In the environment, `HOLDFAST_SEEDS=N` changes the count,
 * `HOLDFAST_FIRST_SEED=S` changes the first seed, and `HOLDFAST_SEED=S` runs one seed. A failure is shrunk unless `shrink` is
 * false.
 *
 * @throws {InvalidArgumentError} one of these environment variables is not a number.
 */
export function simulationTestWith(test: TestFunction): SimulationTest {
  return (name, options, scenario) => {
    const selection = selectSeeds(process.env, options)
    const { timeoutMs = 120_000 + selection.seeds * 3_000 } = options
    test(name, { timeout: timeoutMs }, async () => {
      const { timelineFolder = 'simulation-failures', ...settings } = options
      const report = await simulate({ shrink: true, ...settings, ...selection.given }, scenario)
      const [failure] = report.failures
      if (failure !== undefined) throw await toTestError(failure, name, timelineFolder)
      // Fixed faults may leave the scenario nothing to do in most seeds.
      const defaultMin = options.plan === undefined ? Math.ceil(selection.seeds / 2) : 0
      const required = selection.single ? 0 : (options.countingMin ?? defaultMin)
      expectClean(report, required, { undecidedMax: options.undecidedMax ?? 0 })
      if (!selection.single) expectReached(report, options.reachedMin ?? {})
    })
  }
}

interface SeedSelection {
  readonly seeds: number
  /** One seed is being replayed, so the thresholds for many seeds do not apply. */
  readonly single: boolean
  readonly given: Pick<SimulateOptions, 'seeds' | 'firstSeed'>
}

function selectSeeds(
  environment: Readonly<Record<string, string | undefined>>,
  options: SimulateOptions,
): SeedSelection {
  const readInteger = (name: string, min: number): number | undefined => {
    const text = environment[name]
    if (text === undefined || text === '') return undefined
    const value = Number(text)
    if (Number.isSafeInteger(value) && value >= min) return value
    throw new InvalidArgumentError(`${name} is "${text}"; expected a whole number from ${min}`)
  }
  const seed = readInteger('HOLDFAST_SEED', 0)
  if (seed !== undefined) {
    return { seeds: 1, single: true, given: { seeds: 1, firstSeed: seed } }
  }
  const seeds = readInteger('HOLDFAST_SEEDS', 1) ?? options.seeds ?? 100
  const firstSeed = readInteger('HOLDFAST_FIRST_SEED', 0) ?? options.firstSeed ?? 1
  const isFixture = options.plan !== undefined && !Array.isArray(options.plan)
  return { seeds, single: isFixture, given: { seeds, firstSeed } }
}

/** Builds an error that says what failed, how to replay it, and where its timeline is. */
async function toTestError(
  failure: SimulationFailure,
  name: string,
  folder: string,
): Promise<SimulationError> {
  // Both runners take a regular expression, which the shell gets in single quotes.
  const pattern = name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&').replaceAll("'", "'\\''")
  const replay =
    `HOLDFAST_SEED=${failure.seed} and the same command\n` +
    `  (this test alone: vitest run -t '${pattern}', or node --test --test-name-pattern '${pattern}')`
  const timelineNote = await writeTimeline(failure, name, folder)
  return new SimulationError(`${formatFailure(failure, replay)}\n${timelineNote}`, failure)
}

async function writeTimeline(
  failure: SimulationFailure,
  name: string,
  folder: string,
): Promise<string> {
  if (failure.timeline === undefined) return 'no picture'
  const slug = name.replace(/[^\p{L}\p{N}]+/gu, '-').slice(0, 80)
  const file = join(folder, `${slug}-${failure.seed}.html`)
  try {
    const page = (await failure.timeline()).html()
    await mkdir(folder, { recursive: true, mode: folderMode })
    await writeFile(file, page, { mode: fileMode })
    return `picture: ${file}`
  } catch (error) {
    // An error in writing the timeline must not hide the test's failure.
    return `no picture: ${errorText(error)}`
  }
}

/** @throws {SimulationError} a label was reached by too few seeds. */
function expectReached(
  { reached, seeds }: SimulationReport,
  shares: Readonly<Record<string, number>>,
): void {
  for (const [label, share] of Object.entries(shares)) {
    const count = reached[label] ?? 0
    // 0.28 * 25 is a little above 7.
    const required = Math.max(1, Math.ceil(share * seeds - 1e-9))
    if (count >= required) continue
    throw new SimulationError(
      `only ${count} of ${seeds} seeds reached "${label}"; expected ${required}`,
      undefined,
    )
  }
}
