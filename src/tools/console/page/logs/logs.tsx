/**
 * The page Logs: searches lines through the command `logs/<name>/find`. `#/logs/<query>` opens a search.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { FoundLogs } from '../../../../features/logs/find-command.ts'
import type { LogLevel } from '../../../../features/logs/line-parser.ts'
import { findOffers, type Offer } from '../data/commands.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { Chart } from '../parts/chart.tsx'
import { Icon } from '../parts/icon.tsx'
import { EmptyState, Head } from '../parts/panel.tsx'
import { byteParts, formatCount, pluralize, timeParts } from '../parts/quantity.tsx'
import { LogLines } from './log-lines.tsx'
import { formatQuery, parseQuery, type Request, useLogs } from './log-search.ts'

const levels: readonly LogLevel[] = ['error', 'warn', 'info', 'debug']

const countOf = ({ minutes }: FoundLogs, level: LogLevel): number =>
  minutes.reduce((sum, minute) => sum + minute[level], 0)

export function Logs(props: { readonly view: ConsoleView; readonly id?: string }): JSX.Element {
  const [chosen, choose] = useAddressText('collection')
  const all = findOffers(props.view, 'logs/')
  const offer = all.find(({ name }) => name === chosen) ?? all[0]
  if (offer === undefined) {
    return (
      <>
        <Head title="Logs" />
        <EmptyState title="No process collects logs">
          Call logs(node, name, options) of holdfast/observability in one of them.
        </EmptyState>
      </>
    )
  }
  const names = [...new Set(all.map(({ name }) => name))]
  return (
    <Search key={offer.name} offer={offer} first={props.id ?? ''}>
      {names.length > 1 && (
        <select
          aria-label="Collection"
          value={offer.name}
          onChange={({ currentTarget }) => choose(currentTarget.value)}
        >
          {names.map((name) => (
            <option key={name} value={name}>
              {name.slice('logs/'.length, -'/find'.length)}
            </option>
          ))}
        </select>
      )}
    </Search>
  )
}

function summaryOf(found: FoundLogs): string {
  const total = levels.reduce((sum, level) => sum + countOf(found, level), 0)
  const lag =
    found.lagMs > 500 && found.lagBytes > 0
      ? ` ${byteParts(found.lagBytes).join(' ')} are still to be read.`
      : ''
  const lost =
    found.lostBytes > 0 ? ` ${byteParts(found.lostBytes).join(' ')} vanished unread.` : ''
  return `${pluralize(total, 'line')} in the last ${found.minutes.length} min.${lag}${lost}`
}

function Search(props: {
  readonly offer: Offer
  readonly first: string
  readonly children: JSX.Element | false
}): JSX.Element {
  const [request, setRequest] = useState<Request>({ typed: props.first, isLive: false })
  const { typed, isLive } = request
  const { output: found, error } = useLogs(props.offer, request)
  const search = (next: string): void => {
    setRequest({ typed: next, isLive })
    // The route is not told, because it would mount the page anew and take the focus from the field.
    history.replaceState(
      null,
      '',
      hrefOf('logs', next || undefined) + location.hash.replace(/^[^?]*/, ''),
    )
  }
  return (
    <>
      <Head title="Logs" say={found ? summaryOf(found) : error ? undefined : 'Searching …'}>
        {props.children}
        <label class="row">
          <button
            type="button"
            role="switch"
            class="switch tail"
            aria-checked={isLive}
            onClick={() => setRequest({ typed, isLive: !isLive })}
          />
          Live tail
        </label>
      </Head>
      <SearchForm typed={typed} found={found} search={search} />
      {error !== undefined && (
        <div class="note bad" role="alert">
          <Icon name="bad" />
          <div>{error}</div>
        </div>
      )}
      {found && <Levels found={found} />}
      {found && (
        <LogLines lines={found.lines}>
          <div class="row more">
            {found.next !== undefined && (
              <button
                type="button"
                onClick={() => setRequest({ typed, isLive: false, after: found.next })}
              >
                Older lines
              </button>
            )}
            <span class="q">Lines are kept for {timeParts(found.retainMs).join(' ')}.</span>
          </div>
        </LogLines>
      )}
    </>
  )
}

function SearchForm(props: {
  readonly typed: string
  readonly found: FoundLogs | undefined
  search(typed: string): void
}): JSX.Element {
  const { typed, found, search } = props
  const [draft, setDraft] = useState(typed)
  const pick = (level: string): void => {
    const next = formatQuery({ ...parseQuery(draft), level })
    setDraft(next)
    search(next)
  }
  return (
    <form
      class="row log-search"
      onSubmit={(event) => {
        event.preventDefault()
        search(draft)
      }}
    >
      <input
        type="search"
        aria-label="Search logs"
        placeholder="Words, or process:order-1 levelMin:warn machine:web-1 where:status=500 trace:4bf9…"
        value={draft}
        onInput={({ currentTarget }) => setDraft(currentTarget.value)}
      />
      <fieldset class="pick" aria-label="Level">
        {(['', ...levels] as const).map((level) => (
          <button
            type="button"
            key={level}
            aria-pressed={(parseQuery(typed).level ?? '') === level}
            onClick={() => pick(level)}
          >
            {level || 'All'} {level && found && <small>{formatCount(countOf(found, level))}</small>}
          </button>
        ))}
      </fieldset>
    </form>
  )
}

function Levels({ found: { minutes, nowMs } }: { readonly found: FoundLogs }): JSX.Element {
  const series = { error: minutes.map(({ error }) => error), warn: minutes.map(({ warn }) => warn) }
  return (
    <section class="panel">
      <Chart
        title="Warnings and errors each minute, of all lines"
        histories={{ nowMs, stepMs: 60_000, series }}
        lines={[
          { name: 'errors', of: 'error', color: 'bad' },
          { name: 'warnings', of: 'warn', color: 'warn' },
        ]}
        formatValue={formatCount}
        least={3}
      />
    </section>
  )
}
