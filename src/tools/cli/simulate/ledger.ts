/**
 * `holdfast simulate --ledger` accumulates results for one version of the code over many runs. Seeds are derived from the
 * commit, so they are reproducible and cannot be cherry-picked.
 *
 * The ledger is an append-only file (`ledger-file.ts`). A section of it belongs to one commit and one hash of the installed code.
 * Within a section, each scenario runs the seeds with the indexes 0, 1, 2 and so on, and a run continues at the first index that
 * is not recorded. The goal `until` is a number of seeds that count: those that did enough work, as `seedsThatCount` defines.
 */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { explainFailure, replayCommand, reportHung, startProgress } from './failure-report.ts'
import { type Ledger, openLedger, type SeedRange } from './ledger-file.ts'
import { scenarioFile } from './load-scenario.ts'
import type { LedgerRequest, SimulateRequest } from './request.ts'
import { runSeeds, type SeedSource } from './seed-pool.ts'
import type { SeedReport } from './seed-worker.ts'
import { addSums, emptySums, formatDuration, sumsOf } from './summary.ts'

const writeEveryMs = 15_000

/** @returns the exit code: 0, or 1 if a seed failed. @throws {InvalidArgumentError} */
export async function runLedger(request: SimulateRequest, options: LedgerRequest): Promise<number> {
  const ledger = openLedger(options.file)
  const commit = ensureSection(ledger, options)
  const { minutes } = request
  const endMs = minutes === undefined ? Number.POSITIVE_INFINITY : Date.now() + minutes * 60_000
  let code = 0
  for (const target of options.targets) {
    const scenarioRequest = { ...request, target }
    const passed = await runScenario(scenarioRequest, ledger, {
      commit,
      until: options.until,
      endMs,
    })
    if (!passed) {
      code = 1
      break
    }
  }
  for (const target of options.targets) process.stdout.write(`${formatTotals(target, ledger)}\n`)
  return code
}

/** Derives a seed from 48 bits of a hash. */
export function deriveSeed(commit: string, scenario: string, index: number): number {
  const hash = createHash('sha256').update(`${commit}\n${scenario}\n${index}`).digest()
  return hash.readUIntBE(0, 6)
}

interface Goal {
  readonly commit: string
  readonly until: number
  readonly endMs: number
}

/** @returns `false` if a seed failed or hung, or the ledger already has a failure. */
async function runScenario(request: SimulateRequest, ledger: Ledger, goal: Goal): Promise<boolean> {
  const { target } = request
  const totals = ledger.totals(target)
  const path = await scenarioFile(target)
  const file = path === undefined ? undefined : hashFiles([path])
  if (totals.next > 0 && totals.file !== file) {
    throw new InvalidArgumentError(
      `${target} is not what the ledger counted; restart the count with --new-section`,
    )
  }
  if (totals.failure !== undefined) {
    const { seed, name, message } = totals.failure
    process.stdout.write(
      `FAILED  seed ${seed}: ${name}: ${message}\nreplay: ${replayCommand(request, seed)}\n`,
    )
    return false
  }
  const writer = createRangeWriter(ledger, target, goal.commit, file)
  let hung: number | undefined
  const progress = startProgress(() => formatTotals(target, ledger))
  try {
    await runSeeds(
      request,
      createSeedSource(target, goal, totals.next, () => writer.counted()),
      {
        onResult: (index, report) => writer.add(index, report),
        onHang(_, seed) {
          hung = seed
        },
      },
    )
  } finally {
    progress.stop()
    writer.write()
  }
  const failure = writer.failure()
  if (failure !== undefined) {
    const { text } = await explainFailure(request, failure)
    process.stdout.write(`${text}\n`)
  } else if (hung !== undefined) reportHung(request, hung)
  return failure === undefined && hung === undefined
}

function createSeedSource(
  scenario: string,
  { commit, until, endMs }: Goal,
  first: number,
  counted: () => number,
): SeedSource {
  let index = first
  return () => {
    if (counted() >= until || Date.now() >= endMs) return undefined
    return { index, seed: deriveSeed(commit, scenario, index++) }
  }
}

interface RangeWriter {
  add(index: number, report: SeedReport): void
  counted(): number
  /** Appends the results up to the first unfinished seed. */
  write(): void
  failure(): SeedReport['failure']
}

/**
 * Buffers results, because threads finish seeds out of order and the ledger must have no gaps. If the ledger ends before index 10
 * and the results 10, 11 and 13 have arrived, `write` appends 10 and 11, and 13 waits for 12. A range ends at a failed seed.
 *
 * `counted` includes the buffered results, so that no more seeds are started once the goal is reached. Results that are still
 * behind a gap when the process ends are dropped, and their seeds run again.
 */
function createRangeWriter(
  ledger: Ledger,
  scenario: string,
  commit: string,
  file: string | undefined,
): RangeWriter {
  const reports = new Map<number, SeedReport>()
  let counted = ledger.totals(scenario).sums.counted
  let failure: SeedReport['failure']
  let writtenMs = Date.now()

  function write(): void {
    const first = ledger.totals(scenario).next
    const sums = emptySums()
    let failed: SeedReport['failure']
    for (let index = first; failed === undefined; index++) {
      const report = reports.get(index)
      if (report === undefined) break
      reports.delete(index)
      addSums(sums, sumsOf(report))
      failed = report.failure
    }
    if (sums.seeds === 0) return
    const nowMs = Date.now()
    const elapsedMs = nowMs - writtenMs
    writtenMs = nowMs
    // A later range may hold seeds that passed while this one was running.
    failure ??= failed
    const range: SeedRange = {
      format: 1,
      scenario,
      commit,
      ...(file === undefined ? {} : { file }),
      first,
      ...sums,
      virtualMs: Math.round(sums.virtualMs),
      elapsedMs,
      ...(failed === undefined ? {} : { failure: toStoredFailure(failed) }),
    }
    ledger.add(range)
  }

  return {
    add(index, report) {
      reports.set(index, report)
      counted += report.seedsThatCount
      if (Date.now() - writtenMs > writeEveryMs) write()
    },
    counted: () => counted,
    write,
    failure: () => failure,
  }
}

const toStoredFailure = ({
  seed,
  name,
  message,
}: NonNullable<SeedReport['failure']>): NonNullable<SeedRange['failure']> => ({
  seed,
  name,
  message: message.slice(0, 300),
})

/**
 * @returns the commit from which seeds are derived.
 * @throws {InvalidArgumentError} if the code or commit differs from the ledger's.
 */
function ensureSection(ledger: Ledger, { commit, newSection }: LedgerRequest): string {
  const code = hashFiles(listPackageFiles())
  const last = ledger.section()
  if (last === undefined || newSection) {
    if (commit === undefined) {
      throw new InvalidArgumentError(
        '--from-commit says what the seeds are derived from; it is missing',
      )
    }
    ledger.begin({ commit, code })
    return commit
  }
  const isOtherCommit = commit !== undefined && commit !== last.commit
  if (!isOtherCommit && code === last.code) return last.commit
  throw new InvalidArgumentError(
    `the ledger counts for ${last.commit} with code ${last.code.slice(0, 12)}; ` +
      `this is ${commit ?? last.commit} with ${code.slice(0, 12)}. ` +
      'What was found with other code does not count for this one: restart the count with --new-section',
  )
}

/** All code of the package as it is installed or built. */
function listPackageFiles(): string[] {
  const root = fileURLToPath(new URL('../../..', import.meta.url))
  return readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.js') && !path.includes('node_modules'))
    .sort()
    .map((path) => join(root, path))
}

function hashFiles(paths: readonly string[]): string {
  const hash = createHash('sha256')
  for (const path of paths) hash.update(readFileSync(path)).update('\0')
  return hash.digest('hex')
}

function formatTotals(target: string, ledger: Ledger): string {
  const { sums, elapsedMs, failure } = ledger.totals(target)
  const { seeds, counted, events, virtualMs } = sums
  const rate = (seeds / Math.max(0.001, elapsedMs / 1_000)).toFixed(1)
  const end = failure === undefined ? '' : `, FAILED at seed ${failure.seed}`
  return (
    `${target}: ${seeds} seeds (${counted} count), ${events} events, ` +
    `${formatDuration(virtualMs)} simulated, ${rate} seeds/s${end}`
  )
}
