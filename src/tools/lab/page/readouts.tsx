/**
 * The text panels of a scene: the headline, the state table, the invariants and the event list.
 */
import type { JSX } from 'preact'
import { Icon } from '../../console/page/parts/icon.tsx'
import type { Cell } from '../world/experiment.ts'
import { lastNote } from '../world/goals.ts'
import type { PlayerProps } from './player.ts'
import { formatMs, t } from './settings.ts'
import { hueClass } from './signs.tsx'

/** Only the latest chips and notes are shown. */
const chipsMax = 8
const notesMax = 9

export function Headline({ player: { experiment, scene } }: PlayerProps): JSX.Element {
  const violation = scene.value.violations.find(Boolean)
  const fault = violation && lastNote(scene.value, experiment.counterexample?.fault ?? '')?.text
  return (
    <>
      <div class="headline">
        <h1 aria-live="polite">{t(experiment.headline(scene.value))}</h1>
        <p class="q">
          <b>{t(experiment.name)}</b> · {t(experiment.about)}
        </p>
      </div>
      {violation && (
        <p class="note bad" role="alert">
          <Icon name="bad" />
          <span>
            <b>{t(['Broken: ', '不变式被打破：'])}</b>
            {t(violation)}
            {fault &&
              t([
                ` ${fault[0]}; the promise does not cover that.`,
                `${fault[1]}，这超出了承诺的范围。`,
              ])}
          </span>
        </p>
      )}
    </>
  )
}

export function StateTable({ player: { experiment, scene } }: PlayerProps): JSX.Element {
  const { columns, rows, caption } = experiment.table(scene.value)
  const isDown = (head: unknown) =>
    scene.value.members.some(({ id, status }) => id === head && status === 'down')
  return (
    <div class={rows.length > 8 ? 'state dense' : 'state'}>
      <table>
        <caption>{t(caption)}</caption>
        <thead>
          <tr>
            <td />
            {columns.map((column) => (
              <th key={t(column)} scope="col">
                {t(column)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([head, ...cells]) => (
            <tr key={t(head)} class={isDown(head) ? 'faded' : ''}>
              <th scope="row">{t(head)}</th>
              {cells.map((cell, at) => (
                <td key={at}>{renderCell(cell)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

function renderCell(cell: Cell): JSX.Element | string {
  if (typeof cell === 'string' || !('chips' in cell)) return t(cell)
  return (
    <div class="chips">
      {cell.chips.length > chipsMax && <small>+{cell.chips.length - chipsMax}</small>}
      {cell.chips.slice(-chipsMax).map(({ label, hue, fill, index }, at) => (
        <span key={at} class={`chip chip-${fill} ${hueClass(hue)}`}>
          {t(label)}
          {index !== undefined && <sub>{index}</sub>}
        </span>
      ))}
    </div>
  )
}

export function Invariants({ player: { experiment, scene } }: PlayerProps): JSX.Element {
  return (
    <section class="panel c4 invariants">
      <h2>{t(['Checked after every event', '每个事件之后都会检查'])}</h2>
      <ul class="must">
        {experiment.invariants.map(({ name }, at) => {
          const violation = scene.value.violations[at]
          return (
            <li key={name} class={violation ? 'bad' : ''}>
              <Icon name={violation ? 'bad' : 'ok'} />
              {t(name)}
              {violation && <p>{t(violation)}</p>}
            </li>
          )
        })}
      </ul>
      <h2>{t(['What runs here', '这里运行的是什么'])}</h2>
      <code>{experiment.source}</code>
      <p class="q">{t(experiment.setup)}</p>
    </section>
  )
}

export function Events({ player }: PlayerProps): JSX.Element {
  const { notes } = player.scene.value
  return (
    <section class="panel c8">
      <div class="head">
        <h2>{t(['What happened', '发生了什么'])}</h2>
      </div>
      {notes.length === 0 && <p class="q">{t(['Nothing yet.', '暂时什么也没有发生。'])}</p>}
      <ol class="events">
        {notes
          .slice(-notesMax)
          .reverse()
          .map((note) => (
            <li key={note} class={note.tone}>
              <button type="button" class="moment" onClick={() => player.seek(note.atMs)}>
                {formatMs(note.atMs)}
              </button>
              <Icon name={note.tone ?? (note.isAction ? 'send' : 'dot')} />
              <div>{t(note.text)}</div>
            </li>
          ))}
      </ol>
    </section>
  )
}
