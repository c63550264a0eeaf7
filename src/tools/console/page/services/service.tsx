/**
 * One service: whether it is the cause, which instance is slow, and its callers and callees.
 */
import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { Icon } from '../parts/icon.tsx'
import { NotFound } from '../parts/not-found.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { percentParts, pluralize, Quantity, timeParts } from '../parts/quantity.tsx'
import { selectProcesses } from '../processes/process-list.ts'
import { titleOf as rolloutTitleOf, selectRollouts } from '../releases/release-list.ts'
import { CallCharts, callColumns, EdgeTable } from './call-columns.tsx'
import { listRestrictions, Restrictions } from './restrictions.tsx'
import {
  describeProblem,
  type Instance,
  isSlow,
  isUnhealthy,
  type Service,
  selectServices,
  titleOf,
} from './service-list.ts'

const up = ['services', 'Services'] as const

export function ServicePage({
  view,
  id,
}: {
  readonly view: ConsoleView
  readonly id: string
}): JSX.Element {
  const current = selectServices(view).find(({ service }) => service === id)
  if (current === undefined) return <NotFound up={up} id={id} what="service" />
  const restrictions = listRestrictions(view, current)
  const edges = [...current.outgoing, ...current.incoming]
  const rollout = selectRollouts(view).find(({ part }) => part.service === id)?.part
  const usages = new Map(selectProcesses(view).map(({ instance, usage }) => [instance, usage]))
  const usageCell =
    (field: 'cpuPercent' | 'loopDelayMs', parts: typeof timeParts) => (row: Instance) => {
      const value = usages.get(row.instance)?.[field]
      return <Quantity of={value === undefined ? ['–', ''] : parts(value)} />
    }
  return (
    <>
      <Head
        up={up}
        title={titleOf(current)}
        say={`${pluralize(current.instances.length, 'instance')}; figures of the last 20 s.`}
      >
        {rollout && <a href={hrefOf('releases')}>{rolloutTitleOf(rollout)}</a>}
      </Head>
      {restrictions.length > 0 && (
        <div class="note warn">
          <div>
            <Restrictions of={restrictions} />
          </div>
        </div>
      )}
      <NextStep of={current} />
      <CallCharts names={[id]} />
      <Panel id="instances" title="Instances">
        <ColumnTable<Instance>
          label={`Instances of ${id}, slow ones first`}
          rows={current.instances}
          keyOf={({ instance }) => instance}
          classOf={(row) => (row.old ? 'old' : isSlow(row) ? 'hot' : '')}
          columns={[
            ['instance', ({ instance }) => <a href={hrefOf('processes', instance)}>{instance}</a>],
            ['machine', ({ machine = '–' }) => machine, 'w'],
            ['release', ({ release = '–' }) => release],
            ...callColumns(),
            ['loop delay', usageCell('loopDelayMs', timeParts), 'num w'],
            ['CPU', usageCell('cpuPercent', percentParts), 'num w'],
          ]}
        />
      </Panel>
      {edges.length > 0 && (
        <Panel id="calls" title="Calls from it and to it">
          <EdgeTable edges={edges} />
        </Panel>
      )}
    </>
  )
}

function NextStep({ of }: { readonly of: Service }): JSX.Element | null {
  const { waitsFor } = of
  if (waitsFor !== undefined) {
    return (
      <div class="note">
        <Icon name="wait" />
        <div>Its calls to {waitsFor} are slow. Look there first.</div>
        <a href={hrefOf('services', waitsFor)}>See {waitsFor}</a>
      </div>
    )
  }
  if (!isUnhealthy(of)) return null
  const { instance } =
    of.instances.find((item) => (of.state === 'slow' ? isSlow(item) : item.errors > 0)) ?? {}
  return (
    <div class="note warn">
      <Icon name="warn" />
      <div>{describeProblem(of)}</div>
      {instance && <a href={hrefOf('processes', instance)}>See what {instance} does</a>}
    </div>
  )
}
