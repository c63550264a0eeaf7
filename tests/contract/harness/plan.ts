/**
 * Which cases of a rule a probe must pass. The tests and the table in the manual both read this.
 */
import type { Engine, Probe, RuleName } from '../probe.ts'
import type { Scene } from './scene.ts'

export interface Case {
  /** Default: to every probe. */
  applies?(probe: Probe): unknown
  /** The driver takes part, so CI runs it on each engine. */
  readonly onEveryEngine?: true
  readonly ownDatabase?: true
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
export const isRequired = (rule: Rule, probe: Probe) =>
  !probe.isExperimental || ['context', 'shutdown', 'deadlines'].includes(rule.name)

export function plan(rule: Rule, probe: Probe) {
  const shared = Object.entries(isRequired(rule, probe) ? rule.cases : {})
    .filter(([, one]) => one.applies === undefined || one.applies(probe))
    .map(([name, one]) => ({ ...one, id: `${rule.name}/${name}` }))
  const own = Object.entries(probe.cases ?? {})
    .filter(([id]) => id.startsWith(`${rule.name}/`))
    .map(([id, run]): Case & { id: string } => ({ id, run }))
  return [...shared, ...own].flatMap((one) =>
    enginesOf(probe).map((engine, index) => {
      const selectors = [`${one.id}@${engine}`, one.id, `${rule.name}@${engine}`, rule.name]
      const select = (reasons = {}) => selectors.map((key) => reasons[key]).find(Boolean)
      const isNamed = selectors.some((key) => key.includes('@') && probe.failing?.[key])
      const isInCi = index === 0 || one.onEveryEngine === true || isNamed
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
