/** What the panels of the page have in common. */
import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'

export { money } from '../shared/catalog.ts'

export function Panel(props: {
  readonly title: string
  /** The feature behind it, and the page of the console that shows it. */
  readonly by: readonly [feature: string, page: string]
  readonly isWide?: boolean
  readonly children: ComponentChildren
}) {
  return (
    <section aria-label={props.title} class={props.isWide ? 'wide' : ''}>
      <header>
        <h2>{props.title}</h2>
        <a href={`/#/${props.by[1]}`} target="console">
          {props.by[0]}
        </a>
      </header>
      {props.children}
    </section>
  )
}

/** A button for each action, and the sentence that the last one ended with. */
export function Actions({
  actions,
}: {
  readonly actions: Readonly<Record<string, () => Promise<ComponentChildren>>>
}) {
  const [state, setState] = useState<{ text?: ComponentChildren; isBusy?: true; hasFailed?: true }>(
    {},
  )
  function run(action: () => Promise<ComponentChildren>): void {
    setState({ isBusy: true, text: 'Working …' })
    action().then(
      (text) => setState({ text }),
      ({ message }) => setState({ text: message, hasFailed: true }),
    )
  }
  return (
    <div class="row">
      {Object.entries(actions).map(([label, action]) => (
        <button
          key={label}
          type="button"
          disabled={state.isBusy ?? false}
          onClick={() => run(action)}
        >
          {label}
        </button>
      ))}
      <output class={state.hasFailed ? 'bad' : ''}>{state.text}</output>
    </div>
  )
}

export function Table({
  head,
  rows = [],
}: {
  readonly head: readonly string[]
  readonly rows: readonly (readonly (string | number)[])[] | undefined
}) {
  if (rows.length === 0) return null
  return (
    <table>
      <thead>
        <tr>
          {head.map((name) => (
            <th key={name}>{name}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={row[0]}>
            {head.map((name, index) => (
              <td key={name}>{row[index]}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}
