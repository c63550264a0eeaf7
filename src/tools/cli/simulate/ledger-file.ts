/**
 * The ledger is an append-only file with one JSON line for each section and each range of seeds. A line that a crash has
 * truncated is dropped, and its seeds run again.
 */

import { existsSync, readFileSync, truncateSync } from 'node:fs'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { appendPrivateFile } from '../../../core/runtime/nodejs/private-files.ts'
import { addSums, emptySums, type Sums } from './summary.ts'

/** Identifies the code that the following ranges were run on. */
export interface Section {
  readonly format: 1
  readonly section: {
    /** What the seeds are derived from. */
    readonly commit: string
    /** Hash of the package as it was run. */
    readonly code: string
  }
}

/** The results of a scenario's seeds with the indexes `first` to `first + seeds - 1`. */
export interface SeedRange extends Readonly<Sums> {
  readonly format: 1
  readonly scenario: string
  readonly commit: string
  /** Hash of the scenario's own file, if it does not come with the package. */
  readonly file?: string
  readonly first: number
  readonly elapsedMs: number
  /** The first failure; nothing is run after it. */
  readonly failure?: { readonly seed: number; readonly name: string; readonly message: string }
}

export interface ScenarioTotals {
  readonly sums: Readonly<Sums>
  /** The next seed's index. */
  readonly next: number
  readonly elapsedMs: number
  readonly file: string | undefined
  readonly failure: SeedRange['failure']
}

export interface Ledger {
  /** Returns the latest section, if there is one. */
  section(): Section['section'] | undefined
  /** Returns a scenario's totals in the latest section. */
  totals(scenario: string): ScenarioTotals
  begin(section: Section['section']): void
  add(range: SeedRange): void
}

/** @throws {InvalidArgumentError} the file is not a ledger; the message names the line. */
export function openLedger(path: string): Ledger {
  let section: Section['section'] | undefined
  let byScenario = new Map<string, ScenarioTotals>()

  function apply(line: Section | SeedRange): void {
    if ('section' in line) {
      section = line.section
      byScenario = new Map()
    } else byScenario.set(line.scenario, addRange(byScenario.get(line.scenario), line))
  }
  function write(line: Section | SeedRange): void {
    appendPrivateFile(path, `${JSON.stringify(line)}\n`)
    apply(line)
  }
  for (const line of readLines(path)) apply(line)
  return {
    section: () => section,
    totals: (scenario) => byScenario.get(scenario) ?? emptyTotals,
    begin: (header) => write({ format: 1, section: header }),
    add: write,
  }
}

const emptyTotals: ScenarioTotals = {
  sums: emptySums(),
  next: 0,
  elapsedMs: 0,
  file: undefined,
  failure: undefined,
}

function addRange(totals: ScenarioTotals = emptyTotals, range: SeedRange): ScenarioTotals {
  if (range.first !== totals.next) {
    const { scenario, first } = range
    throw new InvalidArgumentError(
      `${scenario}: ${first} follows ${totals.next}: a stretch is missing`,
    )
  }
  const sums = emptySums()
  addSums(sums, totals.sums)
  addSums(sums, range)
  return {
    sums,
    next: range.first + range.seeds,
    elapsedMs: totals.elapsedMs + range.elapsedMs,
    file: range.file,
    failure: totals.failure ?? range.failure,
  }
}

function readLines(path: string): (Section | SeedRange)[] {
  if (!existsSync(path)) return []
  const text = readFileSync(path, 'utf8')
  const complete = text.slice(0, text.lastIndexOf('\n') + 1)
  if (complete.length < text.length) truncateSync(path, Buffer.byteLength(complete))
  return complete
    .split('\n')
    .slice(0, -1)
    .map((line, index) => parseLine(line, `${path}:${index + 1}`))
}

function parseLine(text: string, location: string): Section | SeedRange {
  try {
    const line = JSON.parse(text)
    if (line.format === 1 && (line.section !== undefined || line.scenario !== undefined))
      return line
  } catch {
    // The error below covers this case.
  }
  throw new InvalidArgumentError(`${location}: not a line of a ledger of format 1`)
}
