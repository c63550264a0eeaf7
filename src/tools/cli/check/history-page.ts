/**
 * Renders a checked history as a self-contained HTML page, with a lane for each process and a bar for each operation. Bars are
 * numbered by the longest valid linearization, and those that cannot follow it are marked.
 */
import { escapeHtml } from '../../../core/runtime/text/html.ts'
import type { Verdict } from '../../../testing/verification/history.ts'
import type { Bar, Diagram } from './checkers.ts'

export interface HistoryPageOptions {
  readonly path: string
  readonly model: string
  readonly verdict: Verdict
  readonly operations: number
  readonly drawn: Diagram | undefined
}

/** A larger diagram is unreadable and slow to render. */
const barsMax = 400
const laneHeight = 34
const eventWidth = 60
const namesWidth = 90

const verdictTexts: Readonly<Record<Verdict, string>> = {
  ok: 'An order exists: the history is right.',
  violation: 'No order of these operations is possible.',
  unknown: 'No verdict was reached.',
}

export function renderHistoryPage({
  path,
  model,
  verdict,
  operations,
  drawn,
}: HistoryPageOptions): string {
  const bars = drawn === undefined ? [] : selectBars(drawn)
  const hidden = (drawn?.bars.length ?? 0) - bars.length
  const hiddenNote =
    hidden > 0 ? `${hidden} operations far from the end of the longest order are not drawn.` : ''
  const diagram =
    drawn === undefined ? '' : `${renderSvg(bars, drawn)}\n${renderTable(bars, drawn)}`
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><title>${escapeHtml(model)}: ${verdict}</title>
<meta name="viewport" content="width=device-width"><style>${style}</style></head><body>
<h1 class="${verdict}">${verdict}</h1>
<p>${escapeHtml(path)}, ${operations} operations, model ${escapeHtml(model)}. ${verdictTexts[verdict]}
${hiddenNote}</p>
<p class="legend"><span class="key placed">3</span> place in the longest order that is possible
<span class="key stuck">!</span> may come next by its time, but the model refuses it
<span class="key reason">&nbsp;</span> part of the reason: whatever the others did, these cannot all be
<span class="key open">&nbsp;</span> open: its end was not seen</p>
${diagram}
</body></html>
`
}

/**
 * Selects at most `barsMax` bars: half of them before the first operation that cannot follow the linearization, a quarter
 * from that operation on, and a quarter for the marked operations, wherever they are.
 */
function selectBars({ bars, order, stuck, reason }: Diagram): Bar[] {
  if (bars.length <= barsMax) return [...bars]
  const firstStuck = bars.findIndex((bar) => stuck.has(bar))
  const middle = Math.max(0, firstStuck)
  const near = bars.slice(Math.max(0, middle - barsMax / 2), middle + barsMax / 4)
  const hasLinearization = order.size > 0 || stuck.size > 0
  const marked = hasLinearization ? bars.filter((bar) => stuck.has(bar) || reason.has(bar)) : []
  const selected = new Set([...near, ...marked.slice(0, barsMax / 4)])
  return [...selected].sort((a, b) => a.calledAt - b.calledAt)
}

/** The bar's place in the linearization, as a CSS class and as a prefix of its text. */
function placeOf(bar: Bar, { order, stuck }: Diagram): { name: string; mark: string } {
  if (stuck.has(bar)) return { name: 'stuck', mark: '! ' }
  const position = order.get(bar)
  if (position === undefined) return { name: 'other', mark: '' }
  return { name: 'placed', mark: `${position + 1}. ` }
}

function classOf(bar: Bar, drawn: Diagram): string {
  const classes = [placeOf(bar, drawn).name]
  if (drawn.reason.has(bar)) classes.push('reason')
  if (!Number.isFinite(bar.returnedAt)) classes.push('open')
  return classes.join(' ')
}

/** The row of each process. Numbered processes are sorted as numbers, and named ones as text. */
function assignLanes(bars: readonly Bar[]): Map<number | string, number> {
  const processes = [...new Set(bars.map(({ process }) => process))]
  processes.sort((a, b) => Number(a) - Number(b) || String(a).localeCompare(String(b)))
  return new Map(processes.map((process, lane) => [process, lane]))
}

/** The column of each time. Events are evenly spaced, because only their order matters. */
function assignColumns(bars: readonly Bar[]): Map<number, number> {
  const times = new Set(bars.flatMap(({ calledAt, returnedAt }) => [calledAt, returnedAt]))
  const sorted = [...times].filter(Number.isFinite).sort((a, b) => a - b)
  return new Map(sorted.map((time, column) => [time, column]))
}

function renderSvg(bars: readonly Bar[], drawn: Diagram): string {
  const lanes = assignLanes(bars)
  const columns = assignColumns(bars)
  const width = namesWidth + (columns.size + 1) * eventWidth
  // An open operation returns at infinity, which is drawn after the last column.
  const x = (time: number): number => namesWidth + (columns.get(time) ?? columns.size) * eventWidth
  const names = Array.from(lanes, ([process, lane]) => {
    const y = lane * laneHeight
    return `<text class="name" x="4" y="${y + 21}">${escapeHtml(String(process))}</text>
<line x1="0" x2="${width}" y1="${y + laneHeight}" y2="${y + laneHeight}"/>`
  })
  const drawnBars = bars.map((bar) => {
    const y = (lanes.get(bar.process) ?? 0) * laneHeight + 4
    const from = x(bar.calledAt)
    const length = Math.max(10, x(bar.returnedAt) - from - 4)
    const { mark } = placeOf(bar, drawn)
    return `<g class="${classOf(bar, drawn)}"><title>${escapeHtml(`line ${bar.line}: ${bar.text}`)}</title>
<rect x="${from}" y="${y}" width="${length}" height="${laneHeight - 8}" rx="3"/>
<svg x="${from}" y="${y}" width="${length}" height="${laneHeight - 8}"><text x="5" y="17">${mark}${escapeHtml(truncate(bar.text))}</text></svg></g>`
  })
  return `<div class="scroll"><svg width="${width}" height="${lanes.size * laneHeight + 2}">
${names.join('\n')}\n${drawnBars.join('\n')}</svg></div>`
}

/** Lists the marked operations as text, for screen readers and for searching. */
function renderTable(bars: readonly Bar[], drawn: Diagram): string {
  const rows = bars
    .filter((bar) => drawn.stuck.has(bar) || drawn.reason.has(bar))
    .map((bar) => {
      const why = drawn.stuck.has(bar) ? 'cannot follow' : 'part of the reason'
      return `<tr><td>${bar.line}</td><td>${escapeHtml(String(bar.process))}</td><td>${escapeHtml(truncate(bar.text))}</td><td>${why}</td></tr>`
    })
  if (rows.length === 0) return ''
  return `<table><tr><th>line</th><th>process</th><th>operation</th><th></th></tr>${rows.join('')}</table>`
}

function truncate(text: string): string {
  return text.length > 120 ? `${text.slice(0, 60)} … ${text.slice(-50)}` : text
}

const style = `
:root { color-scheme: light dark; --ink: #1b1f24; --paper: #fff; --line: #d8dee4; --other: #e4e8ec;
  --placed: #cfe8d5; --stuck: #ffc9c2; --reason: #b3261e; }
@media (prefers-color-scheme: dark) { :root { --ink: #e6edf3; --paper: #0f1419; --line: #2b333b;
  --other: #28313a; --placed: #1f4a2d; --stuck: #6d2520; --reason: #ff8a80; } }
body { font: 14px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper); margin: 24px; }
h1 { margin: 0; font-size: 22px } h1.violation { color: var(--reason) }
.scroll { overflow-x: auto; border: 1px solid var(--line); border-radius: 6px }
svg text { font: 12px ui-monospace, monospace; fill: var(--ink) } svg .name { font-weight: 600 }
svg line { stroke: var(--line) } rect { fill: var(--other) }
.placed rect { fill: var(--placed) } .stuck rect { fill: var(--stuck) }
.reason rect { stroke: var(--reason); stroke-width: 2 } .open rect { stroke: var(--ink); stroke-dasharray: 4 3 }
.key { padding: 1px 8px; border-radius: 3px; background: var(--other); margin-left: 14px }
.key.placed { background: var(--placed) } .key.stuck { background: var(--stuck) }
.key.reason { outline: 2px solid var(--reason) } .key.open { outline: 1px dashed var(--ink) }
table { margin-top: 20px; border-collapse: collapse } td, th { text-align: left; padding: 3px 14px 3px 0;
  border-bottom: 1px solid var(--line) }
`
