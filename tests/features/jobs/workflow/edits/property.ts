/** The property: whatever the edit and the point of the deploy, a run parks with nothing new done, or ends as a legal execution. */
import { expect } from 'vitest'
import { type Fixture, test } from '../../guarantees/virtual-time.ts'
import { isUndecidable, violationsOf } from './oracle.ts'
import { type Program, programOf, textOf } from './programs.ts'
import { pointsOf, type Switch, type Trial, trialsOf } from './trial.ts'

const variants = [
  { how: 'stop', cancels: false },
  { how: 'kill', cancels: false },
  { how: 'stop', cancels: true },
  { how: 'kill', cancels: true },
] as const

/** How many cases had each outcome. */
export type Counts = Record<string, number>

function outcomesOf(program: Program, trial: Trial): string[] {
  const result = trial.executions.findLast(({ phase }) => phase === 'new')?.edit?.isPatched
  return [
    trial.parked === undefined ? `${trial.status}` : `parked, then ${trial.status}`,
    ...(trial.parked === undefined ? [] : [`parked by ${program.edit}`]),
    ...(program.isGuarded && result !== undefined ? [`patched is ${result}`] : []),
    ...(trial.work.some(({ type }) => type === 'undo') ? ['compensated'] : []),
  ]
}

function reportOf(at: Switch, trial: Trial, violations: readonly string[]): string {
  const stored = trial.stored.map(({ label, status }) => `${label} ${status}`)
  const work = trial.work.map(({ phase, type, id }) => `${phase}:${type} ${id}`)
  return [
    `${violations.join('; ')} at ${JSON.stringify(at)}`,
    `  stored: ${stored.join(', ')} (${trial.statusAtSwitch})`,
    `  work: ${work.join(', ')} (${trial.status})`,
  ].join('\n')
}

/** @param everyVariant otherwise the points take turns with the four ways to switch. */
export async function check(
  fixture: Fixture,
  program: Program,
  counts: Counts,
  everyVariant: boolean,
) {
  const run = trialsOf(fixture, program)
  const reports: string[] = []
  for (const [index, point] of pointsOf(await run()).entries()) {
    // The number of points of a call is often four, which would always give a kind of point the same way.
    const turn = (index + (index >> 2)) % variants.length
    for (const variant of everyVariant ? variants : variants.slice(turn, turn + 1)) {
      const at = { ...point, ...variant }
      const trial = await run(at)
      const violations = [...new Set(violationsOf(program, at, trial))]
      const isExcluded = violations.length > 0 && !program.isGuarded && isUndecidable(trial, at)
      const outcomes = isExcluded ? ['undecidable'] : outcomesOf(program, trial)
      for (const name of ['cases', ...outcomes]) counts[name] = (counts[name] ?? 0) + 1
      if (violations.length > 0 && !isExcluded) reports.push(reportOf(at, trial, violations))
    }
  }
  return reports
}

/** Defines one test for each seed. @returns the counts, which are complete when those tests have run. */
export function testSeeds(seeds: readonly number[], everyVariant: boolean): Counts {
  const counts: Counts = {}
  for (const seed of seeds) {
    const program = programOf(seed)
    const guard = program.isGuarded ? ', guarded' : ''
    test(`seed ${seed} (${program.edit}${guard})`, async (fixture) => {
      const reports = await check(fixture, program, counts, everyVariant)
      const message = [`seed ${seed}${guard}: ${textOf(program.body)}`, ...reports.slice(0, 3)]
      expect(reports.length, message.join('\n')).toBe(0)
    })
  }
  return counts
}

/** The outcomes that fewer than `least` cases had. A property that meets none of them would hold trivially. */
export function rareOutcomes(counts: Counts, least: number): string[] {
  const outcomes = [
    ...['completed', 'failed', 'cancelled'].flatMap((end) => [end, `parked, then ${end}`]),
    ...['add', 'remove', 'rename', 'reorder'].map((edit) => `parked by ${edit}`),
    'patched is true',
    'patched is false',
    'compensated',
  ]
  return outcomes.filter((name) => (counts[name] ?? 0) < least)
}
