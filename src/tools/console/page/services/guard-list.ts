/**
 * Policies with their circuit breakers, and rate limiters, each summed over the processes that answer.
 */
import type { BreakerState } from '../../publishing/sections.ts'
import { groupBy, memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { formatCount, formatDuration, pluralize } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'

export interface Guard {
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
      name,
      rule: parts[0].rules.join(', '),
      use: `${pluralize(sum(parts, 'inFlight'), 'call')} under way${opened}`,
      openAt: states.filter(({ isOpen }) => isOpen).map(({ instance }) => instance),
    }
  })
  const limits = named<Limit>('limits/').map(([name, parts]) => ({
    name,
    rule: `${formatCount(parts[0].count)} per ${formatDuration(parts[0].everyMs)}, ${parts[0].algorithm}`,
    use: `${formatCount(sum(parts, 'allowed'))} allowed, ${formatCount(sum(parts, 'refused'))} refused`,
    openAt: [],
  }))
  return [...policies, ...limits].sort(
    (a, b) => b.openAt.length - a.openAt.length || byName(a.name, b.name),
  )
})

function sum<Field extends string>(rows: readonly Record<Field, number>[], field: Field): number {
  return rows.reduce((total, row) => total + row[field], 0)
}
