/**
 * Renders the end of a run for a terminal, with one line per event and one column per process. A message is an arrow on the
 * line of its arrival, and is dotted if it never arrived.
 */
import type { Mark, MarkKind, Message, Recording, RoleSpan, TimelineOperation } from './recorder.ts'

interface Line {
  readonly atUs: number
  readonly cells: readonly string[]
  readonly text: string
  /** Part of the violation, so it is shown regardless of its age. */
  readonly blamed?: boolean
  readonly fault?: boolean
}

const symbols: Readonly<Record<MarkKind, string>> = {
  start: '○',
  exit: '□',
  kill: '✗',
  'power-cut': '✗',
  pause: '⏸',
  commit: '■',
  sync: '■',
  note: '·',
  healed: '═',
  violation: '!',
}

const width = 3

export function renderTimelineText(recording: Recording, title: string, linesMax: number): string {
  const { lanes, roles } = recording
  const lines: Line[] = [
    ...recording.messages.map((message) => messageLine(message, lanes)),
    ...recording.marks.map((mark) => markLine(mark, lanes)),
    ...recording.operations.flatMap((operation) => operationLines(operation, lanes)),
    ...recording.bands.flatMap(bandLines),
  ]
  // Sorting is stable: what happened at one instant stays in the order of recording.
  const visible = selectLines(
    lines.sort((left, right) => left.atUs - right.atUs),
    linesMax,
  )
  const laneNames = lanes.map((lane, index) => `  ${laneLetter(index)} = ${lane}`)
  const letters = lanes.map((_, index) => laneLetter(index).padEnd(width)).join('')
  const head = `${'ms'.padStart(12)}  ${letters}`
  const body = visible.map((line) => formatLine(line, lanes, roles))
  const legend = [
    'legend: ○ start  □ end  ✗ death  ⏸ pause  ■ durable  ! violation  ─▶ arrived  ┄× never came',
  ]
  if (roles.length > 0)
    legend.push('        ┃3 leads in term 3  │3 follows  ╎3 stands for election')
  if (recording.operations.length > 0) legend.push('        ┬ call  ┴ its answer')
  return [title, ...laneNames, head, ...body, head, ...legend].join('\n')
}

/**
 * Selects the last lines of the run. If a checker reported conflicting operations, it selects those, the faults between them,
 * and the lines that lead up to the last one.
 */
function selectLines(lines: readonly Line[], linesMax: number): readonly Line[] {
  const first = lines.findIndex(({ blamed }) => blamed === true)
  if (first < 0) return lines.slice(-linesMax)
  const end = lines.findLastIndex(({ blamed }) => blamed === true)
  return lines.filter(({ blamed, fault }, index) => {
    if (index > end) return fault === true && index === lines.length - 1
    return blamed === true || index > end - linesMax || (fault === true && index > first)
  })
}

function laneLetter(index: number): string {
  const letter = String.fromCharCode(65 + (index % 26))
  return index < 26 ? letter : `${letter}${Math.floor(index / 26)}`
}

function formatLine(
  { atUs, cells, text }: Line,
  lanes: readonly string[],
  roles: readonly RoleSpan[],
): string {
  const time = (atUs / 1_000).toFixed(3).padStart(12)
  const columns = lanes.map((lane, index) => {
    const cell = cells[index] ?? idle
    return cell === idle ? roleCell(lane, atUs, roles) : cell
  })
  return `${time}  ${columns.join('')}${text}`.trimEnd()
}

/** The cell of a lane without an event. */
const idle = '│  '
const roleSymbols: Readonly<Record<string, string>> = { leader: '┃', follower: '│' }

/** Shows the process's role and the last two digits of its term. */
function roleCell(lane: string, atUs: number, roles: readonly RoleSpan[]): string {
  const span = roles.findLast(
    (role) => role.lane === lane && role.fromUs <= atUs && (role.untilUs ?? atUs) >= atUs,
  )
  if (span === undefined) return idle
  return `${roleSymbols[span.role] ?? '╎'}${span.term % 100}`.padEnd(width)
}

function findLane(name: string | undefined, lanes: readonly string[]): number {
  if (name === undefined) return -1
  const exact = lanes.indexOf(name)
  return exact >= 0 ? exact : lanes.findIndex((lane) => lane.startsWith(`${name}/`))
}

/** The cells of a line that has a symbol in one lane. */
function cellsWith(symbol: string, lane: string | undefined, lanes: readonly string[]): string[] {
  const at = findLane(lane, lanes)
  return lanes.map((_, index) => (index === at ? `${symbol}  ` : idle))
}

function bandLines({ kind, text, fromUs, untilUs }: Recording['bands'][number]): readonly Line[] {
  const begin = { atUs: fromUs, cells: [], text: `▼ ${kind}: ${text}`, fault: true }
  if (untilUs === undefined) return [begin]
  return [begin, { atUs: untilUs, cells: [], text: `▲ ${kind} is over`, fault: true }]
}

const faultKinds: readonly MarkKind[] = ['kill', 'power-cut', 'pause', 'violation']
const markLabels: Partial<Record<MarkKind, string>> = { note: '', violation: 'VIOLATION ' }

function markLine({ kind, lane, atUs, text }: Mark, lanes: readonly string[]): Line {
  const owner = lane === undefined ? '' : `${lane}: `
  const label = markLabels[kind] ?? `${kind} `
  const cells = cellsWith(symbols[kind], lane, lanes)
  return { atUs, cells, text: `${owner}${label}${text}`, fault: faultKinds.includes(kind) }
}

/** Returns the lines for a call and its result, marked if they are part of the violation. */
function operationLines(operation: TimelineOperation, lanes: readonly string[]): readonly Line[] {
  const { lane, text, fromUs, untilUs, answer: result, blamed } = operation
  const line = (atUs: number, symbol: string, label: string): Line => {
    if (!blamed) return { atUs, cells: cellsWith(symbol, lane, lanes), text: `${lane}: ${label}` }
    return { atUs, cells: cellsWith('!', lane, lanes), text: `${lane}: VIOLATION ${label}`, blamed }
  }
  if (untilUs === undefined) return [line(fromUs, '┬', `calls ${text}, never answered`)]
  return [line(fromUs, '┬', `calls ${text}`), line(untilUs, '┴', `${text} → ${result ?? ''}`)]
}

const solidArrow = { dash: '─', left: '◀', right: '▶', loop: '↻' }
const dottedArrow = { dash: '┄', left: '×', right: '×', loop: '×' }

/** One cell of an arrow between two lanes. */
function arrowCell(index: number, from: number, to: number, arrow: typeof solidArrow): string {
  const left = Math.min(from, to)
  const right = Math.max(from, to)
  if (left < 0 || index < left || index > right) return idle
  if (from === to) return `${arrow.loop}  `
  if (index === right) return index === to ? `${arrow.right}  ` : '┤  '
  if (index === from) return '├'.padEnd(width, arrow.dash)
  if (index === to) return arrow.left.padEnd(width, arrow.dash)
  return arrow.dash.repeat(width)
}

function messageLine(message: Message, lanes: readonly string[]): Line {
  const { source, target, sentUs, arrivedUs, kind, sizeBytes, dropped } = message
  const from = findLane(source, lanes)
  const to = findLane(target, lanes)
  const arrow = arrivedUs === undefined ? dottedArrow : solidArrow
  const cells = lanes.map((_, index) => arrowCell(index, from, to, arrow))
  const text = `${source} to ${target}: ${kind} of ${sizeBytes} bytes, sent at ${(sentUs / 1_000).toFixed(3)}`
  if (arrivedUs !== undefined) return { atUs: arrivedUs, cells, text }
  return { atUs: sentUs, cells, text: `${text}, ${dropped ?? 'still on its way'}` }
}
