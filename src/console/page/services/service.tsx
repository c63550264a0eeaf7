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
import { counted, percent, Quantity, time } from '../parts/quantity.tsx'
import { processesOf } from '../processes/process-list.ts'
import { rolloutsOf, titleOf as rolloutTitleOf } from '../releases/release-list.ts'
import { CallCharts, callColumns, EdgeTable } from './call-columns.tsx'
import {
  type Instance,
  isIll,
  isSlow,
  reasonOf,
  type Service,
  servicesOf,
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
  const found = servicesOf(view).find(({ service }) => service === id)
  if (found === undefined) return <NotFound up={up} id={id} what="service" />
  const edges = [...found.outgoing, ...found.incoming]
  const rollout = rolloutsOf(view).find(({ part }) => part.service === id)?.part
  const usages = new Map(processesOf(view).map(({ instance, usage }) => [instance, usage]))
  const used = (field: 'cpuPercent' | 'loopDelayMs', parts: typeof time) => (row: Instance) => {
    const value = usages.get(row.instance)?.[field]
    return <Quantity of={value === undefined ? ['–', ''] : parts(value)} />
  }
  return (
    <>
      <Head
        up={up}
        title={titleOf(found)}
        say={`${counted(found.instances.length, 'instance')}; figures of the last 20 s.`}
      >
        {rollout && <a href={hrefOf('releases')}>{rolloutTitleOf(rollout)}</a>}
      </Head>
      <NextStep of={found} />
      <CallCharts names={[id]} />
      <Panel id="instances" title="Instances">
        <ColumnTable<Instance>
          label={`Instances of ${id}, slow ones first`}
          rows={found.instances}
          keyOf={({ instance }) => instance}
          classOf={(row) => (row.old ? 'old' : isSlow(row) ? 'hot' : '')}
          columns={[
            ['instance', ({ instance }) => <a href={hrefOf('processes', instance)}>{instance}</a>],
            ['machine', ({ machine = '–' }) => machine, 'w'],
            ['release', ({ release = '–' }) => release],
            ...callColumns(),
            ['loop delay', used('loopDelayMs', time), 'num w'],
            ['CPU', used('cpuPercent', percent), 'num w'],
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
  if (!isIll(of)) return null
  const { instance } =
    of.instances.find((each) => (of.state === 'slow' ? isSlow(each) : each.errors > 0)) ?? {}
  return (
    <div class="note warn">
      <Icon name="warn" />
      <div>{reasonOf(of)}</div>
      {instance && <a href={hrefOf('processes', instance)}>See what {instance} does</a>}
    </div>
  )
}
