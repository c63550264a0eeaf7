/**
 * The prepared branches that no record owns, as the recovery scans of running processes report them.
 */

import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { TableHead } from '../parts/column-table.tsx'
import { Copy } from '../parts/copy.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatDuration } from '../parts/quantity.tsx'
import { selectOrphans } from './reported.ts'

export function Orphans({ view }: { readonly view: ConsoleView }): JSX.Element | null {
  const orphans = selectOrphans(view)
  if (orphans.length === 0) return null
  return (
    <Panel id="orphans" title="Prepared branches that no record owns">
      <p class="q">
        They hold their locks. Start the coordinator that has their records, or use{' '}
        <code>holdfast transactions end-branch</code>.
      </p>
      <table aria-label="Prepared branches">
        <TableHead headings={['branch', ['in a database of', 'w'], ['age', 'num']]} />
        <tbody>
          {orphans.map(({ branch, name, startedAtMs }) => (
            <tr key={branch}>
              <th scope="row" class="mono reason">
                {branch} <Copy what="branch" text={branch} />
              </th>
              <td class="w">{name}</td>
              <td class="num">{formatDuration(Math.max(0, view.nowMs - startedAtMs))}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Panel>
  )
}
