/**
 * The command line of `holdfast simulate`.
 */

import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { FaultKind } from '../../../testing/simulator/faults/fault-kind.ts'
import { faultKinds, optionalFaultKinds } from '../../../testing/simulator/faults/fault-plan.ts'
import type { Fixture, SimulateOptions } from '../../../testing/simulator/world.ts'
import { type Command, command } from '../command-line/command.ts'
import { flag, type OptionValues, optional, withDefault } from '../command-line/option.ts'
import { listOf, oneOf, positiveNumber, text, wholeNumber } from '../command-line/value-kinds.ts'
import type { LedgerRequest, SimulateRequest } from './request.ts'

const commitName = {
  placeholder: 'ID',
  expected: '4 to 100 letters and digits',
  parse: (input: string) => (/^[0-9a-zA-Z._/-]{4,100}$/.test(input) ? input : undefined),
}
const faultNames = listOf(
  oneOf<FaultKind | 'all' | 'none'>(['all', 'none', ...faultKinds, ...optionalFaultKinds], 'KIND'),
)

const options = {
  seeds: optional(wholeNumber(1), 'how many seeds; 100, unless another option says how long'),
  seed: optional(wholeNumber(0), 'this seed alone; or the first one, with --seeds or --minutes'),
  minutes: optional(positiveNumber, 'run for this many minutes'),
  faults: optional(
    faultNames,
    'all, none, or the kinds of fault to inject (default: those of the scenario)',
  ),
  plan: optional(text('FIXTURE'), 'replay a failure that was saved (JSON)'),
  workers: optional(wholeNumber(1, 64), 'worker threads (default: one per core, at most 16)'),
  twice: flag('run every seed twice, and compare'),
  'seed-seconds': withDefault(positiveNumber, '120', 'a seed that takes longer has hung'),
  html: optional(text('FILE'), 'write the timeline of the first failure to this file'),
  json: flag('print the result as one line of JSON'),
  ledger: optional(text('LEDGER'), 'record the runs in this file (JSON lines), and resume from it'),
  until: optional(
    wholeNumber(1),
    'with --ledger: run until this many seeds of each scenario count',
  ),
  'from-commit': optional(
    commitName,
    'with --ledger: what the seeds are derived from; needed when a ledger or section is begun',
  ),
  'new-section': flag('with --ledger: the code has changed, so restart the count'),
}

type Values = OptionValues<typeof options>

export const simulate: Command = command({
  name: 'simulate',
  about: 'Runs a scenario over many seeds with injected faults, and shows the first failure.',
  notes: 'Without a scenario it lists those that are built in.',
  operands: [
    {
      name: 'FILE|NAME',
      about:
        'a module that exports `scenario` (and `options`, if you like), or a built-in scenario',
      count: 'any',
    },
  ],
  options,
  async run(values, targets) {
    const [target] = targets
    const { listScenarios, runSimulate } = await import('./simulate.ts')
    if (target === undefined) return listScenarios()
    return runSimulate(toRequest(values, target, targets), values.json)
  },
})

function toRequest(values: Values, target: string, targets: readonly string[]): SimulateRequest {
  const { seed, seeds, minutes, plan, twice, html } = values
  const ledger = toLedgerRequest(values, targets)
  if (targets.length > 1 && ledger === undefined) {
    throw new InvalidArgumentError(
      `${targets.length} scenarios were named; expected one (several go with --ledger)`,
    )
  }
  const isUnbounded = minutes !== undefined || ledger !== undefined
  const isOneSeed = plan !== undefined || (seed !== undefined && minutes === undefined)
  const boundedSeeds = isOneSeed ? 1 : 100
  return {
    target,
    minutes,
    twice,
    html,
    ledger,
    firstSeed: seed ?? 1,
    seeds: seeds ?? (isUnbounded ? Number.POSITIVE_INFINITY : boundedSeeds),
    workers: values.workers ?? Math.min(availableParallelism(), 16),
    faults: values.faults === undefined ? undefined : toFaultKinds(values.faults),
    plan: plan === undefined ? undefined : readFixture(plan),
    seedSecondsMax: values['seed-seconds'],
  }
}

function toLedgerRequest(values: Values, targets: readonly string[]): LedgerRequest | undefined {
  const { ledger: file, until, 'from-commit': commit, 'new-section': newSection } = values
  if (file === undefined) {
    if (until === undefined && commit === undefined && !newSection) return undefined
    throw new InvalidArgumentError('--until, --from-commit and --new-section belong to --ledger')
  }
  for (const name of ['seed', 'seeds', 'plan', 'faults', 'json'] as const) {
    if (values[name] === undefined || values[name] === false) continue
    throw new InvalidArgumentError(`--${name} does not go with --ledger`)
  }
  if (until !== undefined) return { file, targets, until, commit, newSection }
  throw new InvalidArgumentError('--until is missing; --ledger expects how many seeds shall count')
}

function toFaultKinds(names: readonly (FaultKind | 'all' | 'none')[]): SimulateOptions['faults'] {
  const [first] = names
  if (names.length === 1 && (first === 'all' || first === 'none')) return first
  return names.map((name) => {
    if (name !== 'all' && name !== 'none') return name
    throw new InvalidArgumentError(`--faults has "${name}" among others; expected it alone`)
  })
}

function readFixture(path: string): Fixture {
  try {
    return JSON.parse(readFileSync(path, 'utf8')) as Fixture
  } catch (cause) {
    throw new InvalidArgumentError(`--plan is "${path}"; expected a file with a saved failure`, {
      cause,
    })
  }
}
