/**
 * What keeps a service from working as its code says, although its calls may look healthy: open circuits and drained instances.
 */
import type { JSX } from 'preact'
import { visibleText } from '../../work/visible-text.ts'
import type { ConsoleView } from '../data/view.ts'
import { State } from '../parts/icon.tsx'
import { listOverrides } from '../rules/rule-list.ts'
import { storedRules } from '../rules/stored-rules.ts'
import { listDrains } from './drains.ts'
import { type OverriddenGuard, selectGuards, withOverrides } from './guard-list.ts'
import type { Service } from './service-list.ts'

const currentOverrides = () => listOverrides(storedRules.value.output ?? [])

export const currentGuards = (view: ConsoleView): OverriddenGuard[] =>
  withOverrides(selectGuards(view), currentOverrides())

export function listRestrictions(view: ConsoleView, { service, instances }: Service): string[] {
  const circuits = currentGuards(view)
    .filter(({ openAt }) => instances.some(({ instance }) => openAt.includes(instance)))
    .map(({ name, forced }) => `circuit ${visibleText(name)} ${forced ? 'forced ' : ''}open`)
  const drains = listDrains(view, currentOverrides())
    .filter((drain) => drain.service === service)
    .map(({ instance }) => `${visibleText(instance)} drained`)
  return [...circuits, ...drains]
}

export function Restrictions({ of }: { readonly of: readonly string[] }): JSX.Element {
  return (
    <>
      {of.map((text) => (
        <div key={text}>
          <State icon="warn" tone="warn">
            {text}
          </State>
        </div>
      ))}
    </>
  )
}
