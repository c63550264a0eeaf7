/**
 * The action log: who did what to which work, and how it ended.
 */

import type { JSX } from 'preact'
import type { ActionPage, LoggedAction } from '../../work/action-log.ts'
import { visibleText } from '../../work/visible-text.ts'
import { workHref } from '../frame/route.ts'
import { TableHead } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Head } from '../parts/panel.tsx'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { When } from '../parts/when.tsx'
import { conditionTexts } from '../search/filter-parameters.ts'
import { useCursors } from './entries.ts'
import { kinds } from './kinds.ts'
import { Pager } from './list.tsx'
import { Failure, statusText } from './parts.tsx'
import { useWork } from './requests.ts'

export function ActionLog(): JSX.Element {
  const [cursors, turn] = useCursors('actions')
  const { output, error } = useWork<ActionPage>('actions', { after: cursors.at(-1) })
  return (
    <>
      <Head title="Action log" say="What operators did in the last 90 days, newest first." />
      <section class="panel work" aria-label="Actions">
        <Failure error={error} />
        {output?.actions.length === 0 && (
          <EmptyState title="No actions">
            Each retry, cancel, discard, signal and pause appears here.
          </EmptyState>
        )}
        {output && output.actions.length > 0 && (
          <table class="entries actions" aria-label="Actions">
            <TableHead headings={['action', 'on', 'outcome', 'user', 'time']} />
            <tbody>
              {output.actions.map((each) => (
                <tr key={each.key}>
                  <th scope="row">{statusText(each.action)}</th>
                  <td class="details">
                    <Target of={each} />
                  </td>
                  <td class="prose">
                    <Result of={each} />
                  </td>
                  <td class="prose">{each.user ?? <span class="q">not named</span>}</td>
                  <td class="when">
                    <When atMs={each.atMs} />
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        )}
        <Pager cursors={cursors} next={output?.next} turn={turn} />
      </section>
    </>
  )
}

function Target({ of }: { readonly of: LoggedAction }): JSX.Element {
  const { kind, name = '', ids = [], idCount = 0, filter, detail } = of
  const words = kind && kinds[kind]
  const more = idCount > ids.length ? ` and ${formatCount(idCount - ids.length)} more` : ''
  return (
    <>
      {words ? (
        <a href={workHref({ kind, name, id: idCount === 1 ? ids[0] : undefined })}>
          {idCount === 1 && `${words.one} ${ids[0]} of `}
          {idCount > 1 && `${pluralize(idCount, words.one, words.many)} of `}
          {filter &&
            `${conditionTexts(filter).length > 0 ? 'matching' : 'all'} ${statusText(filter.status)} ${words.many} of `}
          {name}
        </a>
      ) : (
        visibleText([name, ...ids].join(' '))
      )}
      {idCount > 1 && <p class="q">{ids.join(', ') + more}</p>}
      {filter &&
        conditionTexts(filter).map((text) => (
          <p key={text} class="q" title={text}>
            {text}
          </p>
        ))}
      {filter && (
        <p class="q">
          {filter.fromMs !== undefined && 'from '}
          <When atMs={filter.fromMs} />
          {filter.toMs !== undefined && ' to '}
          <When atMs={filter.toMs} />
        </p>
      )}
      {detail && <p class="q">{detail}</p>}
    </>
  )
}

function Result({ of }: { readonly of: LoggedAction }): JSX.Element {
  const { outcome, applied = 0, skipped = 0, error } = of
  const problemTone = error === undefined ? 'warn' : 'bad'
  const tone = outcome === 'applied' ? '' : problemTone
  return (
    <>
      <State icon={tone || 'ok'} tone={tone}>
        {statusText(outcome)}
      </State>
      {applied + skipped > 1 && ` ${formatCount(applied)} of ${formatCount(applied + skipped)}`}
      {error && <p>{error}</p>}
    </>
  )
}
