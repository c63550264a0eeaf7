/**
 * The filter of a list: status, time, text, tags, group, input and error. It lives in the address, so a link and the back button keep it.
 */

import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import type { WorkFilter, WorkName, WorkStatus } from '../../work/types.ts'
import { mayAct, view } from '../data/view.ts'
import { changeQuery, route } from '../frame/route.ts'
import { formatClock, formatCount, formatZone } from '../parts/quantity.tsx'
import { formatDate } from '../parts/when.tsx'
import { ActiveConditions, ExactField, TextField } from '../search/conditions.tsx'
import { parseConditions } from '../search/filter-parameters.ts'
import { countOf } from '../search/search-progress.tsx'
import { statusText } from './parts.tsx'

type Bounds = Pick<WorkFilter, 'fromMs' | 'toMs'>

const hourMs = 3_600_000
const midnight = (nowMs: number, days: number): number => {
  const now = new Date(nowMs)
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() + days).getTime()
}
const periods: Readonly<Record<string, readonly [string, (nowMs: number) => Bounds]>> = {
  hour: ['Last hour', (nowMs) => ({ fromMs: nowMs - hourMs })],
  today: ['Today', (nowMs) => ({ fromMs: midnight(nowMs, 0) })],
  yesterday: [
    'Yesterday',
    (nowMs) => ({ fromMs: midnight(nowMs, -1), toMs: midnight(nowMs, 0) - 1 }),
  ],
  week: ['Last 7 days', (nowMs) => ({ fromMs: nowMs - 168 * hourMs })],
}

/** Without a status in the address, the list opens on what needs an operator, and stays there while counts change. */
export function useFilter(statuses: readonly WorkStatus[], { counts }: WorkName): WorkFilter {
  const { query } = route.value
  const [first] = useState(() => {
    const nonEmpty = statuses.filter(({ status }) => (counts[status] ?? 0) > 0)
    return (nonEmpty.find(({ tone }) => tone === 'bad') ?? nonEmpty[0] ?? statuses[0])?.status ?? ''
  })
  return useMemo(() => {
    const requested = statuses.find(({ status }) => status === query.get('status'))
    const timeParam = (name: string) =>
      Math.max(0, Math.floor(Number(query.get(name)))) || undefined
    const period = Object.entries(periods).find(([key]) => key === query.get('time'))?.[1]
    const nowMs = Math.floor(view.peek()?.nowMs ?? Date.now())
    const bounds = period?.[1](nowMs) ?? { fromMs: timeParam('from'), toMs: timeParam('to') }
    return { status: requested?.status ?? first, ...bounds, ...parseConditions(query) }
  }, [filterKeyOf(query)])
}

/** Turning a page must not move the bounds of "Last hour". */
export const filterKeyOf = (query: URLSearchParams): string =>
  String(new URLSearchParams([...query].filter(([name]) => name !== 'page')))

export function Tabs(props: {
  readonly statuses: readonly WorkStatus[]
  readonly of: WorkName
  readonly chosen: string
}): JSX.Element {
  const { isPartial } = props.of
  return (
    <fieldset class="tabs" aria-label="Status">
      {props.statuses.map(({ status, tone }) => {
        const count = countOf(props.of, status)
        return (
          <button
            type="button"
            key={status}
            aria-pressed={status === props.chosen}
            onClick={() => changeQuery({ status })}
          >
            {statusText(status)}
            {count !== undefined && (
              <b class={count > 0 && tone === 'bad' ? 'bad' : ''}>
                {formatCount(count)}
                {isPartial && '+'}
              </b>
            )}
          </button>
        )
      })}
    </fieldset>
  )
}

/** @param children more controls, at the end of the row. */
export function Filters(props: {
  readonly filter: WorkFilter
  /** Of jobs and runs. */
  readonly isSearchable: boolean
  readonly children?: JSX.Element | false
}): JSX.Element {
  const { filter, isSearchable } = props
  const time = route.value.query.get('time') ?? ''
  const choices = [
    ['', 'Any time'],
    ...Object.entries(periods).map(([key, [label]]) => [key, label]),
    ['range', 'Range'],
  ]
  const choose = (key = ''): void =>
    changeQuery({
      time: key,
      from: key === 'range' ? filter.fromMs : '',
      to: key === 'range' ? filter.toMs : '',
    })
  return (
    <>
      <div class="row filters">
        <TextField name="text" label="Filter by id or error" filter={filter} />
        {isSearchable && mayAct() && (
          <TextField name="input" label="Search in inputs" filter={filter} />
        )}
        {isSearchable && <ExactField />}
        <fieldset class="pick" aria-label="Time">
          {choices.map(([key, label]) => (
            <button type="button" key={key} aria-pressed={key === time} onClick={() => choose(key)}>
              {label}
            </button>
          ))}
        </fieldset>
        {time === 'range' && (
          <div class="row">
            <Bound name="from" atMs={filter.fromMs} />
            <Bound name="to" atMs={filter.toMs} />
          </div>
        )}
        {props.children}
      </div>
      <ActiveConditions filter={filter} />
    </>
  )
}

function Bound(props: {
  readonly name: 'from' | 'to'
  readonly atMs: number | undefined
}): JSX.Element {
  const { name, atMs } = props
  // The upper bound includes its whole minute.
  const restMs = name === 'to' ? 59_999 : 0
  return (
    <label class="q">
      {name}{' '}
      <input
        type="datetime-local"
        defaultValue={atMs === undefined ? '' : `${formatDate(atMs)}T${formatClock(atMs, false)}`}
        onChange={({ currentTarget }) =>
          changeQuery({ [name]: new Date(currentTarget.value).getTime() + restMs || '' })
        }
      />{' '}
      <small aria-hidden="true">{formatZone(atMs ?? Date.now())}</small>
    </label>
  )
}
