/**
 * The services that one process serves, and the buttons that take it out of their rotation and put it back.
 */

import type { JSX } from 'preact'
import { readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { ActionButton } from '../parts/action-button.tsx'
import type { Serving } from '../services/drains.ts'

export function Served({
  view,
  instance,
}: {
  readonly view: ConsoleView
  readonly instance: string
}): JSX.Element {
  const services = readSections<Serving>(view, 'serving/').filter(
    (section) => section.instance === instance,
  )
  const isLast = (name: string, now = view): boolean =>
    !readSections<Serving>(now, 'serving/').some(
      (section) =>
        section.instance !== instance &&
        section.part.name === name &&
        !section.part.isPaused &&
        !section.old,
    )
  const drain = (name: string) => ({
    verb: 'Drain',
    title: `Send ${instance} no new calls of ${name}?`,
    say: `${isLast(name) ? 'No other process is known to serve it: new calls will fail.' : 'The others take them.'} Calls in flight are finished. It lasts until you put it back or it restarts.`,
    hard: isLast(name),
    findChange(now: ConsoleView) {
      const hasBecomeLast = isLast(name, now) && !isLast(name)
      return hasBecomeLast ? `${instance} is now the last to serve ${name}` : undefined
    },
    done: `${instance} gets no new calls.`,
  })
  const putBack = {
    verb: 'Put back',
    title: `Send ${instance} calls again?`,
    say: 'Callers find it within moments.',
    done: `${instance} gets calls again.`,
  }
  return (
    <>
      <dt>serves</dt>
      <dd>
        {services.length === 0 && <span class="q">no service</span>}
        {services.map(({ part: { name, isPaused } }) => (
          <div key={name} class="row">
            {name}
            {isPaused && <b>drained</b>}
            <ActionButton
              instance={instance}
              command="services/pause"
              input={{ name, action: isPaused ? 'resume' : 'pause' }}
              {...(isPaused ? putBack : drain(name))}
            />
          </div>
        ))}
      </dd>
    </>
  )
}
