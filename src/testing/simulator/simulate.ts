/**
 * Runs a scenario over many seeds and totals the results. Failing seeds and some passing ones run twice. If the two traces
 * differ, the seed fails as nondeterministic.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { loadLazyModules } from '../../core/runtime/lazy-module.ts'
import type { FaultKind } from './faults/fault-kind.ts'
import { faultKinds, planFaults } from './faults/fault-plan.ts'
import { type Candidate, shrinkCase } from './faults/shrink.ts'
import { type RunOptions, type RunResult, runOnce } from './run.ts'
import { hashText, mix } from './seeded-random.ts'
import type { Platform } from './simulation-context.ts'
import { createTimeline } from './timeline/timeline.ts'
import type {
  Fault,
  Fixture,
  SimulateOptions,
  SimulationFailure,
  SimulationReport,
  World,
} from './world.ts'

export type Scenario = (world: World) => void | Promise<void>

/** Runs a scenario over many seeds on the given platform, and returns the report. */
export async function simulateOn(
  platform: Platform,
  options: SimulateOptions,
  scenario: Scenario,
): Promise<SimulationReport> {
  const settings = resolveSettings(options)
  await loadLazyModules()
  const { seeds, firstSeed, failuresMax, twiceEvery } = settings
  const failures: SimulationFailure[] = []
  const tally = emptyTally()
  for (let seed = firstSeed; seed < firstSeed + seeds && failures.length < failuresMax; seed++) {
    const run = (overrides: Partial<RunOptions>): Promise<RunResult> =>
      runOnce(platform, { ...settings, plan, seed, ...overrides }, scenario)
    const plan = settings.plan ?? planFaults(seed, settings)
    const first = await run({})
    addRun(tally, first)
    if (first.failure !== undefined || seed % twiceEvery === 0) {
      const second = await run({})
      if (second.traceHash !== first.traceHash) failures.push(nondeterminism(seed, first, second))
    }
    if (first.failure === undefined) continue
    const shrinks = options.shrink === true && failures.length === 0
    const shrinkMs = shrinks ? settings.shrinkMs : undefined
    failures.push(await explainFailure(platform, settings, first, shrinkMs, run))
  }
  return {
    seeds: tally.seeds,
    seedsThatCount: tally.seedsThatCount,
    notCounted: Object.fromEntries(tally.notCounted),
    undecided: Object.fromEntries(tally.undecided),
    events: tally.events,
    virtualMs: tally.virtualMs,
    failures,
    reached: Object.fromEntries(tally.reached),
    errors: Object.fromEntries(tally.errors),
    struck: Object.fromEntries(tally.struck),
    traceHash: tally.hash.toString(16).padStart(8, '0'),
  }
}

type Run = (overrides: Partial<RunOptions>) => Promise<RunResult>

/** Adds a replay fixture and a timeline to a failure, after shrinking it if requested. */
async function explainFailure(
  platform: Platform,
  settings: Settings,
  { failure, optional, events }: RunResult,
  shrinkMs: number | undefined,
  run: Run,
): Promise<SimulationFailure> {
  if (failure === undefined) throw new Error('only a failure can be explained')
  // A run with fewer faults may have more events, but one with far more is too slow to be useful.
  const eventsMax = Math.min(settings.eventsMax, 2 * events + 100_000)
  const boundedRun: Run = (overrides) => run({ eventsMax, ...overrides })
  const original: Candidate = { faults: failure.faults, absent: [...settings.absent] }
  const shrinks = shrinkMs !== undefined
  const minimal = shrinks
    ? await shrinkFailure(platform, failure, { optional, events }, boundedRun, shrinkMs)
    : original
  const { durationMs, livenessMs, rough } = settings
  const fixture: Fixture = {
    format: 1,
    seed: failure.seed,
    durationMs,
    livenessMs,
    rough,
    ...minimal,
  }
  return {
    ...failure,
    ...(shrinks ? { shrunkFaults: minimal.faults } : {}),
    fixture,
    async timeline() {
      const absent = new Set(minimal.absent)
      const recorded = await run({ plan: minimal.faults, absent, record: true })
      const { recording } = recorded
      const { name, message } = recorded.failure ?? failure
      if (recording === undefined) throw new Error('nothing was recorded')
      const [first] = message.split('\n')
      return createTimeline(recording, `seed ${failure.seed}: ${name}: ${first}`)
    },
  }
}

/** Finds the smallest case in which this seed fails with the same name and kind. */
function shrinkFailure(
  platform: Platform,
  { name, kind, faults }: SimulationFailure,
  { optional, events }: Pick<RunResult, 'optional' | 'events'>,
  run: Run,
  shrinkMs: number,
): Promise<Candidate> {
  let lastEvents = events
  const isFailingLong = (): boolean => events > 3 * lastEvents
  const endMs = (platform.elapsedMs?.() ?? 0) + shrinkMs
  const isOver = (): boolean => (platform.elapsedMs?.() ?? 0) > endMs
  const fails = async (candidate: Candidate): Promise<boolean> => {
    const absent = new Set(candidate.absent)
    const { failure, events: eventCount } = await run({
      plan: candidate.faults,
      absent,
      isAbandoned: isOver,
    })
    lastEvents = eventCount
    return failure?.name === name && failure.kind === kind
  }
  return shrinkCase(faults, optional, fails, { isOver, isFailingLong })
}

interface Settings extends Omit<RunOptions, 'seed' | 'plan'> {
  readonly seeds: number
  readonly firstSeed: number
  readonly failuresMax: number
  readonly shrinkMs: number
  readonly twiceEvery: number
  readonly faultsMax: number
  readonly kinds: readonly FaultKind[]
  readonly absent: ReadonlySet<string>
  readonly plan: readonly Fault[] | undefined
}

function toKinds(faults: NonNullable<SimulateOptions['faults']>): readonly FaultKind[] {
  if (faults === 'all') return faultKinds
  return faults === 'none' ? [] : faults
}

function resolveSettings(options: SimulateOptions): Settings {
  const { faults = 'none' } = options
  const kinds = toKinds(faults)
  const integer = (name: keyof SimulateOptions, fallback: number, min: number): number => {
    const value = options[name] ?? fallback
    if (typeof value === 'number' && Number.isSafeInteger(value) && value >= min) return value
    throw new InvalidArgumentError(
      `${name} is ${String(value)}; expected a whole number from ${min}`,
    )
  }
  return {
    seeds: integer('seeds', 1, 1),
    firstSeed: integer('firstSeed', 1, 0),
    failuresMax: integer('failuresMax', 1, 1),
    shrinkMs: options.shrinkMs === Infinity ? Infinity : integer('shrinkMs', 10_000, 1),
    twiceEvery: integer('twiceEvery', 50, 1),
    faultsMax: integer('faultsMax', 20, 0),
    durationMs: integer('durationMs', 60_000, 1),
    livenessMs: integer('livenessMs', 600_000, 1),
    eventsMax: integer('eventsMax', 20_000_000, 1),
    kinds,
    rough: kinds.length > 0 || options.plan !== undefined,
    absent: new Set(),
    plan: isFixture(options.plan) ? undefined : options.plan,
    ...(isFixture(options.plan) ? fromFixture(options.plan) : {}),
  }
}

function isFixture(plan: SimulateOptions['plan']): plan is Fixture {
  return plan !== undefined && 'format' in plan
}

function fromFixture(fixture: Fixture): Partial<Settings> {
  const { format, seed, durationMs, livenessMs, rough, faults, absent } = fixture
  if (format !== 1) {
    throw new InvalidArgumentError(`plan has format ${String(format)}; this code knows 1`)
  }
  const times = { durationMs, livenessMs }
  return { seeds: 1, firstSeed: seed, ...times, rough, plan: faults, absent: new Set(absent) }
}

interface Tally {
  seeds: number
  seedsThatCount: number
  events: number
  virtualMs: number
  hash: number
  readonly notCounted: Map<string, number>
  readonly undecided: Map<string, number>
  readonly reached: Map<string, number>
  readonly errors: Map<string, number>
  readonly struck: Map<FaultKind, number>
}

function emptyTally(): Tally {
  return {
    seeds: 0,
    seedsThatCount: 0,
    events: 0,
    virtualMs: 0,
    hash: 0,
    notCounted: new Map(),
    undecided: new Map(),
    reached: new Map(),
    errors: new Map(),
    struck: new Map(),
  }
}

function addRun(tally: Tally, run: RunResult): void {
  tally.seeds++
  if (run.notCounted === undefined) tally.seedsThatCount++
  else add(tally.notCounted, run.notCounted, 1)
  for (const checker of run.undecided) add(tally.undecided, checker, 1)
  tally.events += run.events
  tally.virtualMs += run.virtualMs
  tally.hash = mix(tally.hash, hashText(run.traceHash))
  for (const label of run.reached) add(tally.reached, label, 1)
  for (const error of run.errors) add(tally.errors, error, 1)
  for (const [kind, times] of run.struck) add(tally.struck, kind, times)
}

function add<Name>(sums: Map<Name, number>, name: Name, amount: number): void {
  sums.set(name, (sums.get(name) ?? 0) + amount)
}

function nondeterminism(seed: number, first: RunResult, second: RunResult): SimulationFailure {
  const lines = first.failure?.trace ?? []
  return {
    seed,
    name: 'nondeterminism',
    message:
      `two runs of seed ${seed} differ: ${first.events} events with trace ${first.traceHash}, ` +
      `then ${second.events} with ${second.traceHash}. Something bypasses Runtime.`,
    faults: first.failure?.faults ?? [],
    trace: lines,
    atMs: Math.min(first.virtualMs, second.virtualMs),
  }
}
