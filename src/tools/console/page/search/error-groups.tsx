/**
 * The entries of one status grouped by their error, most frequent first.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { WorkAction } from '../../work/types.ts'
import { mayAct } from '../data/view.ts'
import { route, workHref } from '../frame/route.ts'
import { EmptyState } from '../parts/panel.tsx'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { When } from '../parts/when.tsx'
import { Actions } from '../work/actions.tsx'
import { kinds } from '../work/kinds.ts'
import { Failure } from '../work/parts.tsx'
import { toParameters } from './filter-parameters.ts'
import { SearchProgress, type SearchScope } from './search-progress.tsx'
import { useSearch } from './use-search.ts'

const pageSize = 50

export function ErrorGroups(
  props: SearchScope & { readonly actions: readonly WorkAction[] },
): JSX.Element {
  const { kind, of, filter, actions } = props
  const { name } = of
  const { one, many } = kinds[kind]
  const search = useSearch({ kind, name, ...toParameters(filter), tally: 'errors' })
  const [rowsMax, setRowsMax] = useState(pageSize)
  const { count = 0, groups = [] } = search.tally ?? {}
  const ungrouped = groups.reduce((left, group) => left - group.count, count)
  const isDone = search.phase === 'done'
  const hasActions = mayAct() && actions.length > 0
  const address = {
    ...Object.fromEntries(route.value.query),
    status: filter.status,
    view: '',
    page: '',
  }
  return (
    <>
      <Failure error={search.error} />
      <SearchProgress {...props} search={search} />
      {isDone && groups.length === 0 && (
        <EmptyState title="No errors">None of these {many} has an error.</EmptyState>
      )}
      {groups.length > 0 && (
        <table class="entries error-groups" aria-label="Errors">
          <thead>
            <tr>
              <th scope="col">error</th>
              <th scope="col" class="num">
                {many}
              </th>
              <th scope="col">first</th>
              <th scope="col">last</th>
              {hasActions && <td />}
            </tr>
          </thead>
          <tbody>
            {groups.slice(0, rowsMax).map(({ pattern, example, count, firstMs, lastMs }) => (
              <tr key={pattern} data-error-group>
                <th scope="row">
                  <a href={workHref({ kind, name }, { ...address, error: pattern })}>{pattern}</a>
                  {!pattern.startsWith(example) && <p class="q">For example: {example}</p>}
                </th>
                <td class="num" data-label={many}>
                  <b>
                    {formatCount(count)}
                    {!isDone && '+'}
                  </b>
                </td>
                <td class="when" data-label="first">
                  <When atMs={firstMs} />
                </td>
                <td class="when" data-label="last">
                  <When atMs={lastMs} />
                </td>
                {hasActions && (
                  <td class="buttons">
                    <Actions
                      kind={kind}
                      name={name}
                      actions={actions}
                      target={{ filter: { ...filter, error: pattern } }}
                    />
                  </td>
                )}
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {groups.length > rowsMax && (
        <button type="button" onClick={() => setRowsMax(rowsMax + pageSize)}>
          Show more of {formatCount(groups.length)} errors
        </button>
      )}
      {groups.length > 0 && ungrouped > 0 && (
        <p class="more">
          Not shown: {pluralize(ungrouped, one, many)} with no error, or a rare one.
        </p>
      )}
    </>
  )
}
