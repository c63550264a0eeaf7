/**
 * The call graph, laid out by dagre. A table holds the same, for phones and for graphs that are too large to read.
 */

import dagre from '@dagrejs/dagre'
import type { JSX } from 'preact'
import { useMemo } from 'preact/hooks'
import type { ConsoleView } from '../data/view.ts'
import { useAddressChoice } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { Panel } from '../parts/panel.tsx'
import { formatDuration, pluralize, rateParts } from '../parts/quantity.tsx'
import { Pick } from '../parts/rows.tsx'
import { EdgeTable } from './call-columns.tsx'
import { type Edge, isSlow, isUnhealthy, type Service, selectServices } from './service-list.ts'

const edgesMax = 40
const box = { width: 132, height: 44 }
const choices = [
  { key: 'graph', text: 'Graph' },
  { key: 'table', text: 'Table' },
] as const

export function Traffic({ view }: { readonly view: ConsoleView }): JSX.Element | null {
  const [chosen, setChosen] = useAddressChoice('traffic', ['graph', 'table'])
  const services = selectServices(view)
  const edges = services.flatMap(({ outgoing }) => outgoing)
  if (edges.length === 0) return null
  const busy = edges.filter(({ calls }) => calls > 0)
  const idle = edges.length - busy.length
  const fits = edges.length <= edgesMax
  const isGraph = fits && chosen === 'graph'
  const pick = (
    <span class="w">
      <Pick label="Show as" choices={choices} chosen={chosen} choose={(key) => setChosen(key)} />
    </span>
  )
  return (
    <Panel id="traffic" title="Traffic now" aside={fits && pick}>
      {isGraph && <Graph services={services} edges={edges} />}
      <div class={isGraph ? 'narrow-only' : ''}>
        {busy.length > 0 && <EdgeTable edges={busy} />}
        {idle > 0 && (
          <p class="more">{pluralize(idle, 'connection')} had no calls in the last 20 s.</p>
        )}
      </div>
    </Panel>
  )
}

function layOut(pairs: readonly (readonly [string, string])[]) {
  const graph = new dagre.graphlib.Graph()
  graph.setGraph({ rankdir: 'LR', nodesep: 18, ranksep: 50, marginx: 4, marginy: 8 })
  for (const name of pairs.flat()) graph.setNode(name, { ...box })
  for (const [from, to] of pairs) graph.setEdge(from, to, { width: 90, height: 14, labelpos: 'c' })
  dagre.layout(graph)
  return graph
}

function Graph({
  services,
  edges,
}: {
  readonly services: readonly Service[]
  readonly edges: readonly Edge[]
}): JSX.Element {
  // Sorted, so that the drawing stays as it is when states change.
  const pairs = edges.map(({ from, service }) => [from, service] as const).sort()
  const graph = useMemo(() => layOut(pairs), [pairs.join()])
  const { width, height } = graph.graph()
  const unhealthy = new Set(services.filter(isUnhealthy).map(({ service }) => service))
  return (
    <div class="topo w">
      <svg viewBox={`0 0 ${width} ${height}`} width={width}>
        <title>Who calls whom</title>
        <marker
          id="arrow"
          viewBox="0 0 8 8"
          refX="8"
          refY="4"
          markerWidth="9"
          markerHeight="9"
          markerUnits="userSpaceOnUse"
          orient="auto"
        >
          <path d="M0 0l8 4-8 4z" />
        </marker>
        {edges.map((edge) => {
          const { points, x, y } = graph.edge(edge.from, edge.service)
          const path = points.map((point: { x: number; y: number }) => `${point.x} ${point.y}`)
          const tone = unhealthy.has(edge.service) ? 'hot' : 'due'
          return (
            <g key={`${edge.from} ${edge.service}`} class={isSlow(edge) ? tone : ''}>
              <path
                class="edge"
                d={`M${path.join('L')}`}
                stroke-width={1 + Math.log10(1 + edge.perSecond)}
                marker-end="url(#arrow)"
              />
              <text class="label" x={x} y={y + 4}>
                {edge.calls > 0
                  ? `${rateParts(edge.perSecond).join('')} · ${formatDuration(edge.p99Ms)}`
                  : 'idle'}
              </text>
            </g>
          )
        })}
        {services
          .filter(({ service }) => graph.hasNode(service))
          .map(({ service, calls, ownMs }) => {
            const { x, y } = graph.node(service)
            return (
              <a
                key={service}
                href={hrefOf('services', service)}
                class={unhealthy.has(service) ? 'hot' : ''}
              >
                <rect {...box} x={x - box.width / 2} y={y - box.height / 2} rx="6" />
                <text x={x} y={calls > 0 ? y - 3 : y + 4}>
                  {unhealthy.has(service) && '▲ '}
                  {service.replace(/(?<=^.{16}).{2,}/, '…')}
                </text>
                <text class="label" x={x} y={y + 13}>
                  {calls > 0 && `itself ${formatDuration(ownMs)}`}
                </text>
              </a>
            )
          })}
      </svg>
      <p class="more">
        Calls per second and p99. ▲ marks the cause; dashed calls wait for it. A process with
        several services calls under its own name.
      </p>
    </div>
  )
}
