/**
 * What happened to processes and leaders, the newest first.
 */

import type { JSX } from 'preact'
import type { RecentEvent } from '../../publishing/sections.ts'
import { readSections } from '../data/published.ts'
import type { ConsoleEvent, ConsoleView } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { Icon, type IconName } from '../parts/icon.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatCount, formatDuration, formatTime } from '../parts/quantity.tsx'

const eventsMax = 8

const eventIcons: Readonly<Record<ConsoleEvent['kind'], readonly [IconName, tone: string]>> = {
  ended: ['bad', 'warn'],
  quarantined: ['bad', 'bad'],
  returned: ['ok', ''],
  paused: ['pause', 'warn'],
  resumed: ['run', ''],
  elected: ['lead', ''],
}

export function Events({ events }: { readonly events: readonly ConsoleEvent[] }): JSX.Element {
  if (events.length === 0) return <p class="q">No process ended or was paused.</p>
  return (
    <ol class="events">
      {events.slice(0, eventsMax).map((event) => {
        const { kind, instance, atMs } = event
        const [icon, tone] = eventIcons[kind]
        return (
          <li key={`${atMs} ${kind} ${instance}`} class={tone} data-event={kind}>
            <time class="q" dateTime={new Date(atMs).toISOString()}>
              {formatTime(atMs)}
            </time>
            <Icon name={icon} />
            <div>
              <a href={hrefOf('processes', instance)}>{instance}</a> {describeEvent(event)}
            </div>
          </li>
        )
      })}
    </ol>
  )
}

function describeEvent({ kind, how = '', afterMs = 0, term, election }: ConsoleEvent): string {
  if (kind === 'ended') return how === 'SIGKILL' ? 'was killed' : `ended: ${how}`
  if (kind === 'quarantined') return `ended again and again (${how}); it rests`
  if (kind === 'returned') return `is ready again after ${formatDuration(afterMs)}`
  if (kind === 'paused') return 'was paused'
  if (kind === 'resumed') return `goes on after ${formatDuration(afterMs)}`
  return election === undefined ? `leads the cluster, term ${term}` : `leads ${election}`
}

/** The latest warnings and errors of the last hour. */
export function Warnings({
  view,
  instance,
}: {
  readonly view: ConsoleView
  readonly instance?: string
}): JSX.Element | null {
  const warnings = readSections<readonly RecentEvent[]>(view, 'events')
    .filter((section) => instance === undefined || section.instance === instance)
    .flatMap(({ part, instance }) => part.map((event) => ({ ...event, instance })))
    .filter(({ atMs }) => view.nowMs - atMs < 3_600_000)
    .sort((a, b) => b.atMs - a.atMs)
  if (warnings.length === 0) return null
  return (
    <Panel id="warnings" title="Latest warnings and errors">
      <ol class="events">
        {warnings
          .slice(0, eventsMax)
          .map(({ name, key, level, sentence, atMs, count, instance }) => (
            <li key={`${instance} ${key ?? name}`} class={level === 'error' ? 'bad' : 'warn'}>
              <time class="q">{formatTime(atMs)}</time>
              <Icon name={level === 'error' ? 'bad' : 'warn'} />
              <div>
                <a href={hrefOf('processes', instance)}>{instance}</a> {sentence}
                {count > 1 && (
                  <span class="q">
                    {' '}
                    ({formatCount(count)} {key ? 'times' : 'of this kind'})
                  </span>
                )}
              </div>
            </li>
          ))}
      </ol>
    </Panel>
  )
}
