/**
 * The endpoints of upstreams. Each process judges them by its own calls, so an endpoint has a row for each state.
 */
import type { JSX } from 'preact'
import { groupBy, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { Panel } from '../parts/panel.tsx'
import { matches } from '../parts/rows.tsx'

interface Endpoint {
  readonly address: string
  readonly state: string
  readonly reason?: string
}

const prefix = 'upstreams/'
const missing: Endpoint = { address: '–', state: 'unavailable', reason: 'no endpoint is listed' }

export function Upstreams({
  view,
  search,
}: {
  readonly view: ConsoleView
  readonly search: string
}): JSX.Element | null {
  const reports = readSections<{ readonly endpoints: readonly Endpoint[] }>(view, prefix)
    .filter(({ old }) => !old)
    .flatMap(({ section, instance, part: { endpoints } }) =>
      (endpoints.length > 0 ? endpoints : [missing]).map(({ address, state, reason = '' }) => ({
        name: section.slice(prefix.length),
        caller: instance,
        address,
        state: state === 'healthy' && reason ? 'recovering' : state,
        reason,
      })),
    )
  if (reports.length === 0) return null
  const rows = [...groupBy(reports, ({ name, address, state }) => `${name} ${address} ${state}`)]
    .map(([key, all]) => ({ ...all[0], key, callers: all.map(({ caller }) => caller) }))
    .filter(({ key }) => matches(search, key))
    .sort((a, b) => Number(!a.reason) - Number(!b.reason) || a.key.localeCompare(b.key))
  return (
    <Panel id="upstreams" title="Upstreams">
      <ColumnTable
        label="Endpoints of upstreams, failing ones first"
        rows={rows}
        keyOf={({ key }) => key}
        classOf={({ reason }) => (reason ? 'hot' : '')}
        columns={[
          [
            'endpoint',
            ({ name, address }) => (
              <>
                {name} <code>{address}</code>
              </>
            ),
            'reason',
          ],
          [
            'state',
            ({ state, reason }) =>
              reason ? (
                <>
                  <State icon="warn" tone="warn">
                    {state}
                  </State>
                  <div class="q">{reason}</div>
                </>
              ) : (
                <State icon="ok">{state}</State>
              ),
            'reason',
          ],
          [
            'seen by',
            ({ callers }) =>
              callers.length > 3 ? `${callers.length} processes` : callers.join(', '),
            'w reason',
          ],
        ]}
      />
    </Panel>
  )
}
