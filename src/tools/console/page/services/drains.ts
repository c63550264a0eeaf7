/**
 * The instances that an operator has taken out of a service: by Drain, or by a rule with the weight 0.
 */
import { readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import type { Override } from '../rules/rule-list.ts'

export interface Drain {
  readonly service: string
  /** The name of its process, or its address if a rule drains it. */
  readonly instance: string
  readonly isByRule: boolean
}

export interface Serving {
  readonly name: string
  readonly isPaused: boolean
}

export function listDrains(view: ConsoleView, overrides: readonly Override[]): Drain[] {
  const paused = readSections<Serving>(view, 'serving/')
    .filter(({ part, old }) => part.isPaused && !old)
    .map(({ part, instance }) => ({ service: part.name, instance, isByRule: false }))
  const weightless = overrides.flatMap(({ target, name, value }) => {
    const [, service, instance] = /^instance\/(.+)\/([^/]+)$/.exec(target) ?? []
    if (name !== 'weight' || value !== 0 || !service || !instance) return []
    return [{ service, instance, isByRule: true }]
  })
  return [...paused, ...weightless]
}
