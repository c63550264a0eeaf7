/**
 * The layout of every page: the top bar, the navigation with its badges, and the connection status.
 */

import type { ComponentChildren, JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { chosenStepMs, ranges, stepMs } from '../data/histories.ts'
import { type ConsoleView, connection, isRefused, view } from '../data/view.ts'
import { Icon, State } from '../parts/icon.tsx'
import { formatTime, pluralize } from '../parts/quantity.tsx'
import { PracticeNote } from '../processes/practice.tsx'
import { selectProcesses } from '../processes/process-list.ts'
import { selectQueues } from '../queues/queue-list.ts'
import { listRestrictions } from '../services/restrictions.tsx'
import { isUnhealthy, selectServices } from '../services/service-list.ts'
import { kinds } from '../work/kinds.ts'
import { listProblems } from '../work/requests.ts'
import { isFindOpen } from './find.tsx'
import { useMenu } from './menu.ts'
import { hrefOf, type NavItem, navItems, route } from './route.ts'
import { toggleTheme } from './theme.ts'

export function Frame({ children }: { readonly children: ComponentChildren }): JSX.Element {
  const lost = connection.value === 'lost'
  return (
    <>
      <button type="button" class="skip" onClick={() => document.querySelector('main')?.focus()}>
        Skip to the page
      </button>
      <TopBar />
      <Sidebar />
      <main tabIndex={-1}>
        {lost && (
          <div class="note bad" role="alert">
            <Icon name="bad" />
            <div>
              <b>
                {isRefused.value
                  ? 'The server refuses you. Log in again.'
                  : 'The server does not answer.'}
              </b>{' '}
              {view.value && `All values are from ${formatTime(view.value.nowMs)}.`} The page tries
              again.
            </div>
          </div>
        )}
        <PracticeNote />
        <div class={lost ? 'view old' : 'view'}>{children}</div>
      </main>
    </>
  )
}

const connectionTexts: Readonly<Record<string, string>> = { live: 'live', lost: 'no answer' }

function TopBar(): JSX.Element {
  const now = view.value
  const live = connection.value === 'live'
  const { page, work } = route.value
  // Beside the time filter of a list, the range of charts would mislead.
  const hasNoCharts =
    work !== undefined || navItems.some((item) => item.page === page && item.stored)
  return (
    <header class="top">
      <a class="brand" href={hrefOf('overview')}>
        <svg viewBox="0 0 18 18" aria-hidden="true">
          <path d="M9 2v8M9 10c0 3-3 2-4 6M9 10c0 3 3 2 4 6M9 10v6M9 6c2 0 4-1 4-3M9 8C7 8 5 7 5 5" />
        </svg>
        Holdfast
      </a>
      <b>
        {now?.page ? (
          <a href={now.page}>
            <span class="w">Open the </span>
            {now.name}
          </a>
        ) : (
          now?.name
        )}
      </b>
      <span role="status" aria-live="off" data-connection={connection.value}>
        <State icon={live ? 'ok' : 'wait'} tone={connection.value === 'lost' ? 'bad' : ''}>
          {connectionTexts[connection.value] ?? 'opening'}
          {now && <span class="w"> · {formatTime(now.nowMs)}</span>}
        </State>
      </span>
      <button
        type="button"
        class="find"
        aria-label="Find anything"
        onClick={() => {
          isFindOpen.value = true
        }}
      >
        <Icon name="find" />
        <span>Find any id or name</span>
        <kbd>Ctrl K</kbd>
      </button>
      <select
        hidden={hasNoCharts}
        aria-label="Time shown in charts"
        value={stepMs.value}
        onChange={({ currentTarget }) => {
          chosenStepMs.value = Number(currentTarget.value)
        }}
      >
        {ranges.map((range) => (
          <option key={range.stepMs} value={range.stepMs}>
            {range.text}
          </option>
        ))}
      </select>
      <button type="button" aria-label="Switch between light and dark" onClick={toggleTheme}>
        <Icon name="theme" />
      </button>
    </header>
  )
}

function Sidebar(): JSX.Element {
  const now = view.value
  const services = new Set(now?.processes.map(({ service }) => service))
  const strip = useRef<HTMLElement>(null)
  const { page: current } = route.value
  const menu = useMenu()
  useLayoutEffect(() => {
    // On a phone the navigation is a strip that scrolls.
    const link = strip.current?.querySelector<HTMLElement>(`[data-page=${current}]`)
    strip.current?.scrollTo({ left: (link?.offsetLeft ?? 0) - 60 })
  }, [current, menu.length])
  return (
    <nav class="side" aria-label="Pages" ref={strip}>
      {menu.map(({ page, name }) => (
        <a
          key={page}
          data-page={page}
          href={hrefOf(page)}
          aria-current={current === page ? 'page' : undefined}
        >
          <Icon name={page} />
          {name}
          {now && <Badge page={page} now={now} />}
        </a>
      ))}
      {now && (
        <p>
          {now.processes.length > 0 &&
            `${pluralize(services.size, 'service')}, ${pluralize(now.processes.length, 'process', 'processes')}`}
          <br />
          Press <kbd>?</kbd> for the keys
        </p>
      )}
    </nav>
  )
}

const compact = new Intl.NumberFormat('en', { notation: 'compact' })

/** Counts only the items that need attention. */
function Badge(props: {
  readonly page: NavItem['page']
  readonly now: ConsoleView
}): JSX.Element | null {
  const stored = listProblems()
    .filter(({ kind }) => kinds[kind].page === props.page)
    .reduce((sum, trouble) => sum + trouble.count, 0)
  const live = countProblems(props.page, props.now)
  const [count, of, tone] = stored > live[0] ? ([stored, 'need attention', 'bad'] as const) : live
  if (count === 0) return null
  return (
    <b class={tone} title={`${count} ${of}`}>
      <Icon name={tone} />
      {compact.format(count)}
      <span class="unseen"> {of}</span>
    </b>
  )
}

function countProblems(page: NavItem['page'], now: ConsoleView): [number, string, 'warn' | 'bad'] {
  if (page === 'services') {
    const unwell = selectServices(now).filter(
      (service) => isUnhealthy(service) || listRestrictions(now, service).length > 0,
    )
    return [unwell.length, 'not well', 'warn']
  }
  if (page === 'queues') {
    const dead = selectQueues(now).reduce((sum, queue) => sum + queue.dead, 0)
    const ageing = selectQueues(now).filter(({ ages }) => ages).length
    return dead > 0 ? [dead, 'dead letters', 'warn'] : [ageing, 'ageing', 'warn']
  }
  if (page === 'processes') {
    const healthyStates = ['ready', 'starting', 'stopping', 'stopped']
    return [
      selectProcesses(now).filter(({ shown }) => !healthyStates.includes(shown)).length,
      'not well',
      'warn',
    ]
  }
  return [0, '', 'warn']
}
