/**
 * Topics, by consumer group: how far each is behind, and who reads for it.
 */
import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { AsOf, formatCount, Quantity, rateParts, timeParts } from '../parts/quantity.tsx'
import { matches } from '../parts/rows.tsx'
import { selectGroups } from './queue-list.ts'

export function TopicGroups(props: {
  readonly view: ConsoleView
  readonly search: string
}): JSX.Element | null {
  const groups = selectGroups(props.view).filter(({ group }) => matches(props.search, group))
  if (groups.length === 0) return null
  return (
    <Panel id="groups" title="Topics, by reading group">
      <ColumnTable
        label="Groups, those that age first"
        rows={groups}
        keyOf={({ group }) => group}
        classOf={({ old, ages }) => (old ? 'old' : ages ? 'hot' : '')}
        columns={[
          [
            'topic and group',
            ({ group, old, atMs }) => (
              <>
                {group}
                <AsOf old={old} atMs={atMs} />
              </>
            ),
          ],
          ['behind', ({ waiting }) => formatCount(waiting), 'num'],
          ['oldest unread', ({ oldestMs }) => <Quantity of={timeParts(oldestMs)} />, 'num'],
          ['reads', ({ perSecond }) => <Quantity of={rateParts(perSecond)} />, 'num w'],
          ['members', ({ instances }) => instances.join(', '), 'w'],
        ]}
      />
    </Panel>
  )
}
