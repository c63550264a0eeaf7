/**
 * Policies with their circuit breakers, and rate limiters, each summed over the processes that answer.
 */
import type { BreakerState } from '../../publishing/sections.ts'
import { groupBy, memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { formatCount, formatDuration, pluralize } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'
import type { Override } from '../rules/rule-list.ts'

export interface Guard {
  /** Its name in dynamic rules, such as `policy/prices`. */
  readonly target: string
  readonly name: string
  readonly rule: string
  readonly use: string
  /** The processes whose breaker has opened and not closed again. */
  readonly openAt: readonly string[]
}

type Policy = {
  readonly name: string
  readonly inFlight: number
  readonly rules: readonly string[]
}
type Limit = Record<'name' | 'algorithm', string> &
  Record<'count' | 'everyMs' | 'allowed' | 'refused', number>

export const selectGuards: (view: ConsoleView) => readonly Guard[] = memoizeByView((view) => {
  const fresh = <Part>(section: string) =>
    readSections<Part>(view, section).filter(({ old }) => !old)
  const named = <Part extends { readonly name: string }>(section: string) => [
    ...groupBy(
      fresh<Part>(section).map(({ part }) => part),
      ({ name }) => name,
    ),
  ]
  const breakers = groupBy(
    fresh<readonly BreakerState[]>('breakers').flatMap(({ instance, part }) =>
      part.map((state) => ({ ...state, instance })),
    ),
    ({ policy }) => policy,
  )
  const policies = named<Policy>('policies/').map(([name, parts]) => {
    const states = breakers.get(name) ?? []
    const opened =
      states.length === 0 ? '' : `; opened ${pluralize(sum(states, 'openings'), 'time')}`
    return {
      target: `policy/${name}`,
      name,
      rule: parts[0].rules.join(', '),
      use: `${pluralize(sum(parts, 'inFlight'), 'call')} under way${opened}`,
      openAt: states.filter(({ isOpen }) => isOpen).map(({ instance }) => instance),
    }
  })
  const limits = named<Limit>('limits/').map(([name, parts]) => ({
    target: `limiter/${name}`,
    name,
    rule: `${formatCount(parts[0].count)} per ${formatDuration(parts[0].everyMs)}, ${parts[0].algorithm}`,
    use: `${formatCount(sum(parts, 'allowed'))} allowed, ${formatCount(sum(parts, 'refused'))} refused`,
    openAt: [],
  }))
  return [...policies, ...limits].sort(
    (a, b) => b.openAt.length - a.openAt.length || byName(a.name, b.name),
  )
})

export interface OverriddenGuard extends Guard {
  readonly overrides: readonly Override[]
  readonly forced: Override['value'] | undefined
}

/** A forced circuit takes the place of the breaker's state. Overridden guards of processes that publish nothing are added. */
export function withOverrides(
  guards: readonly Guard[],
  all: readonly Override[],
): OverriddenGuard[] {
  const byTarget = groupBy(all, ({ target }) => target)
  const unpublished = [...byTarget.keys()].flatMap((target): Guard[] => {
    const [, name] = /^(?:policy|limiter)\/(.*)/s.exec(target) ?? []
    if (name === undefined || guards.some((guard) => guard.target === target)) return []
    return [{ target, name, rule: '–', use: '', openAt: [] }]
  })
  return [...guards, ...unpublished]
    .map((guard) => {
      const overrides = byTarget.get(guard.target) ?? []
      const circuit = overrides.find(({ name }) => name === 'circuit')
      if (circuit === undefined) return { ...guard, overrides, forced: undefined }
      const open = circuit.processes.filter((report) => report.circuit === 'open')
      const openAt = open.map(({ process }) => process)
      return { ...guard, overrides, forced: circuit.value, openAt }
    })
    .sort((a, b) => b.openAt.length - a.openAt.length || b.overrides.length - a.overrides.length)
}

function sum<Field extends string>(rows: readonly Record<Field, number>[], field: Field): number {
  return rows.reduce((total, row) => total + row[field], 0)
}
