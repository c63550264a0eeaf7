/**
 * The table of log lines. A line opens to show all that was written, and where.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { hrefOf } from '../frame/route.ts'
import { TableHead } from '../parts/column-table.tsx'
import { Icon, State } from '../parts/icon.tsx'
import { EmptyState } from '../parts/panel.tsx'
import { formatClock, formatCount, formatZone } from '../parts/quantity.tsx'
import { findRepeated, type Line, messageOf, patternOf } from './log-search.ts'

export function LogLines(props: {
  readonly lines: readonly Line[]
  readonly children: JSX.Element
}): JSX.Element {
  const { lines, children } = props
  const [hidden, setHidden] = useState<string>()
  const [pattern, count] = findRepeated(lines) ?? []
  const isHiding = pattern !== undefined && hidden === pattern
  const shown = isHiding ? lines.filter((line) => patternOf(line) !== pattern) : lines
  return (
    <>
      {pattern !== undefined && (
        <div class="note">
          <Icon name="warn" />
          <div>
            <b>
              {count} of these {lines.length} lines say the same:
            </b>{' '}
            “{pattern}”
          </div>
          <button type="button" onClick={() => setHidden(isHiding ? undefined : pattern)}>
            {isHiding ? 'Show them' : 'Hide them'}
          </button>
        </div>
      )}
      <section class="panel">
        {lines.length === 0 ? (
          <EmptyState title="No line matches">
            A line must have every word, as a whole word.
          </EmptyState>
        ) : (
          <table class="lines">
            <caption class="unseen">Log lines, the newest first</caption>
            <TableHead headings={['time', 'level', ['process', 'w'], 'text', ['trace', 'w']]} />
            <tbody>
              {shown.map((line) => (
                <Row key={line.id} line={line} />
              ))}
            </tbody>
          </table>
        )}
        {children}
      </section>
    </>
  )
}

const tones: Readonly<Record<string, 'bad' | 'warn'>> = { error: 'bad', warn: 'warn' }

function Row({ line }: { readonly line: Line }): JSX.Element {
  const { atMs, level, process, trace, raw, file, machine, position } = line
  const tone = tones[level]
  const day = new Date(atMs).toDateString()
  return (
    <tr>
      <td class="q">
        {day !== new Date().toDateString() && day.slice(4, 11)}
        {formatClock(atMs)}
        <span class="w">.{String(atMs).slice(-3)}</span> {formatZone(atMs)}
      </td>
      <td>
        {tone ? (
          <State icon={tone} tone={tone}>
            {level}
          </State>
        ) : (
          <span class="q">{level}</span>
        )}
      </td>
      <td class="w">{process}</td>
      <td class="message">
        <details>
          <summary>{messageOf(line).split('\n')[0]}</summary>
          <pre>{raw}</pre>
          <p class="q">
            {machine}: {file}, at byte {formatCount(position)}
          </p>
        </details>
      </td>
      <td class="w">
        {trace ? (
          <a href={hrefOf('traces', trace)}>{trace.slice(0, 8)}</a>
        ) : (
          <span class="q">–</span>
        )}
      </td>
    </tr>
  )
}
