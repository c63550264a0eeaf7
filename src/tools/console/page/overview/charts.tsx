/**
 * The charts of the overview: how long messages wait, how many do, and the busiest event loops.
 */
import type { JSX } from 'preact'
import { useRef } from 'preact/hooks'
import { useHistories } from '../data/histories.ts'
import type { ConsoleView } from '../data/view.ts'
import { Chart, type Line } from '../parts/chart.tsx'
import { formatAxisTime, formatCount } from '../parts/quantity.tsx'
import { busyPercent, type Process, selectProcesses } from '../processes/process-list.ts'
import { lateAfterMs, selectQueues } from '../queues/queue-list.ts'

/** The two that stand out; more lines would hide each other. */
const linesMax = 2
const colors = ['accent', 'quiet'] as const

export function Charts({ view }: { readonly view: ConsoleView }): JSX.Element {
  const queues = selectQueues(view).slice(0, linesMax)
  const busiest = useBusiest(view)
  const lines = (names: readonly string[], family: string, field: string): readonly Line[] =>
    names.map((name, index) => {
      return { name, of: `${family}/${name}/${field}`, color: colors[index] ?? 'quiet' }
    })
  const queueNames = queues.map(({ name }) => name)
  const oldest = lines(queueNames, 'queues', 'oldestMs')
  const waiting = lines(queueNames, 'queues', 'ready')
  const loops = lines(busiest, 'process', 'loopBusyPercent')
  const histories = useHistories([...oldest, ...waiting, ...loops].map(({ of }) => of))
  return (
    <>
      {oldest.length > 0 && (
        <>
          <section class="panel c4">
            <Chart
              title="Oldest message waits"
              histories={histories}
              lines={oldest}
              formatValue={formatAxisTime}
              limit={[lateAfterMs, 'it ages']}
              least={1_000}
            />
          </section>
          <section class="panel c4">
            <Chart
              title="Messages waiting"
              histories={histories}
              lines={waiting}
              formatValue={formatCount}
              least={10}
            />
          </section>
        </>
      )}
      <section class="panel c4">
        <Chart
          title="Busiest event loops"
          histories={histories}
          lines={loops}
          formatValue={(share) => `${Math.round(share)} %`}
          limit={[busyPercent, 'callers wait']}
          least={100}
        />
      </section>
    </>
  )
}

/** The selection changes rarely, because a chart whose lines keep changing is unreadable. */
const reselectEveryMs = 30_000

function useBusiest(view: ConsoleView): readonly string[] {
  const chosen = useRef<{ readonly atMs: number; readonly names: readonly string[] }>(undefined)
  if (chosen.current === undefined || view.nowMs - chosen.current.atMs > reselectEveryMs) {
    const busiest = selectProcesses(view)
      .filter(({ usage }) => usage !== undefined)
      .sort((a, b) => load(b) - load(a))
      .slice(0, linesMax)
    chosen.current = { atMs: view.nowMs, names: busiest.map(({ instance }) => instance) }
  }
  return chosen.current.names
}

const load = ({ usage }: Process): number => usage?.loopBusyPercent ?? 0
