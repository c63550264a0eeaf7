/**
 * Which cases of a rule a probe must pass. The tests and the table in the manual both read this.
 */
import type { Engine, Probe, RuleName } from '../probe.ts'
import type { Scene } from './scene.ts'

export interface Case {
  /** Default: to every probe. */
  applies?(probe: Probe): unknown
  /** The driver takes part, so CI runs it on each engine, unless another feature stands for the port. */
  readonly onEveryEngine?: true
  /** It is too slow for CI on the other engines. */
  readonly ciEngine?: Engine
  readonly ownDatabase?: true
  /** It runs in virtual time, for the probes that can. */
  readonly isSimulated?: true
  /** It tests that a probe leaves nothing out, and does not count for the table. */
  readonly isAudit?: true
  run(scene: Scene): Promise<void>
}

export interface Rule {
  readonly name: RuleName
  /** The reason for a probe to which no case applies. */
  readonly otherwise?: string
  readonly cases: Record<string, Case>
}

const selected = new RegExp(process.env.HOLDFAST_PROBES ?? '')
const files = Object.entries(import.meta.glob('../probes/**/*.probe.ts')).filter(([path]) =>
  selected.test(path),
)
const loaded = await Promise.all(files.map(([, load]) => load()))
export const probes: Probe[] = loaded.flatMap((file) => file.probes)
/** The functions that need no probe, with the reason. */
export const unprobed: Record<string, string> = Object.assign(
  {},
  ...loaded.map((file) => file.unprobed),
)

export const titleOf = ({ name, variant }: Probe) => (variant ? `${name} (${variant})` : name)
export const enginesOf = (probe: Probe): readonly Engine[] =>
  probe.engines ?? ['postgres', 'redis', 'mysql']
const onlyInLongTests: readonly Engine[] = ['rabbitmq', 'kafka']

/**
 * These use only ports that another probe takes to every engine: that of locks, membership, key-value stores, sagas, jobs or
 * queues. A driver's timeouts, outages and shutdown are the same for all features of a port.
 */
const onPortsOfOthers = new Set([
  'configuration',
  'discovery',
  'dynamic rules',
  'leader election',
  'RPC',
  'schedules',
  'semaphores',
  'sessions',
  'webhooks',
  'workflows',
])

function isOnEveryEngine(rule: Rule, { onEveryEngine }: Case, probe: Probe): boolean {
  if (!onEveryEngine) return false
  // Each method may reach the engine in its own way, so no feature stands for the order of another's writes.
  return rule.name === 'order' || !onPortsOfOthers.has(probe.name)
}

/** Kafka's clients connect to the address that the broker advertises, so no proxy can disturb or count their requests. */
const needProxy: readonly RuleName[] = ['deadlines', 'cost', 'visibility']

function enginesFor(rule: Rule, { isSimulated, isAudit }: Case, probe: Probe): readonly Engine[] {
  if (isSimulated) return probe.isSimulated ? ['sqlite'] : []
  return enginesOf(probe)
    .filter((engine) => engine !== 'kafka' || !needProxy.includes(rule.name))
    .slice(0, isAudit ? 1 : undefined)
}

export const isRequired = (rule: Rule, probe: Probe) =>
  !probe.isExperimental || ['context', 'shutdown', 'deadlines'].includes(rule.name)

export function plan(rule: Rule, probe: Probe) {
  const shared = Object.entries(isRequired(rule, probe) ? rule.cases : {})
    .filter(([, one]) => one.applies === undefined || one.applies(probe))
    .map(([name, one]) => ({ ...one, id: `${rule.name}/${name}` }))
  const own = (cases: Probe['cases'] = {}, isSimulated?: true) =>
    Object.entries(cases)
      .filter(([id]) => id.startsWith(`${rule.name}/`))
      .map(([id, run]): Case & { id: string } => ({ id, run, isSimulated }))
  return [...shared, ...own(probe.cases), ...own(probe.simulatedCases, true)].flatMap((one) =>
    enginesFor(rule, one, probe).map((engine, index) => {
      const selectors = [`${one.id}@${engine}`, one.id, `${rule.name}@${engine}`, rule.name]
      const select = (reasons = {}) => selectors.map((key) => reasons[key]).find(Boolean)
      const isNamed = selectors.some((key) => key.includes('@') && probe.failing?.[key])
      const isUsual = one.ciEngine
        ? engine === one.ciEngine
        : index === 0 || isOnEveryEngine(rule, one, probe)
      const isInCi = (isUsual || isNamed) && !onlyInLongTests.includes(engine)
      return {
        ...one,
        engine,
        selectors,
        isInCi,
        exempt: select(probe.exempt),
        failing: select(probe.failing),
      }
    }),
  )
}
