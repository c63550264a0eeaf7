/**
 * Policies with their circuit breakers, and rate limiters, each summed over the processes that answer.
 */
import type { BreakerState } from '../../publishing/sections.ts'
import { grouped, perView, published } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { counted, spoken, whole } from '../parts/quantity.tsx'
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

export const guardsOf: (view: ConsoleView) => readonly Guard[] = perView((view) => {
  const fresh = <Part>(section: string) => published<Part>(view, section).filter(({ old }) => !old)
  const named = <Part extends { readonly name: string }>(section: string) => [
    ...grouped(
      fresh<Part>(section).map(({ part }) => part),
      ({ name }) => name,
    ),
  ]
  const breakers = grouped(
    fresh<readonly BreakerState[]>('breakers').flatMap(({ instance, part }) =>
      part.map((each) => ({ ...each, instance })),
    ),
    ({ policy }) => policy,
  )
  const policies = named<Policy>('policies/').map(([name, parts]) => {
    const own = breakers.get(name) ?? []
    const opened = own.length === 0 ? '' : `; opened ${counted(sum(own, 'openings'), 'time')}`
    return {
      name,
      rule: parts[0].rules.join(', '),
      use: `${counted(sum(parts, 'inFlight'), 'call')} under way${opened}`,
      openAt: own.filter(({ isOpen }) => isOpen).map(({ instance }) => instance),
    }
  })
  const limits = named<Limit>('limits/').map(([name, parts]) => ({
    name,
    rule: `${whole(parts[0].count)} per ${spoken(parts[0].everyMs)}, ${parts[0].algorithm}`,
    use: `${whole(sum(parts, 'allowed'))} allowed, ${whole(sum(parts, 'refused'))} refused`,
    openAt: [],
  }))
  return [...policies, ...limits].sort(
    (one, other) => other.openAt.length - one.openAt.length || byName(one.name, other.name),
  )
})

function sum<Field extends string>(rows: readonly Record<Field, number>[], field: Field): number {
  return rows.reduce((total, row) => total + row[field], 0)
}
