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

/** The id is whole, because the console's search needs all of it. */
export function OrderLink({ id, label }: { readonly id: string; readonly label?: string }) {
  return (
    <a href={`/#/work/saga/place-order/${encodeURIComponent(id)}`} target="console">
      {label} <span class="id">{id}</span>
    </a>
  )
}

type Action = () => Promise<ComponentChildren>

/** Runs one action at a time. `outcome` is the sentence that the last one ended with. */
export function useAction() {
  const [state, setState] = useState<{ text?: ComponentChildren; isBusy?: true; hasFailed?: true }>(
    {},
  )
  function run(action: Action): void {
    setState({ isBusy: true, text: 'Working …' })
    action().then(
      (text) => setState({ text }),
      ({ message }) => setState({ text: message, hasFailed: true }),
    )
  }
  const outcome = <output class={state.hasFailed ? 'bad' : ''}>{state.text}</output>
  return { outcome, isBusy: state.isBusy ?? false, run }
}

export function Actions({ actions }: { readonly actions: Readonly<Record<string, Action>> }) {
  const { outcome, isBusy, run } = useAction()
  return (
    <div class="row">
      {Object.entries(actions).map(([label, action]) => (
        <button key={label} type="button" disabled={isBusy} onClick={() => run(action)}>
          {label}
        </button>
      ))}
      {outcome}
    </div>
  )
}

export function Table({
  head,
  rows = [],
}: {
  readonly head: readonly string[]
  readonly rows: readonly (readonly ComponentChildren[])[] | undefined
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
        {rows.map((row, number) => (
          <tr key={number}>
            {head.map((name, index) => (
              <td key={name}>{row[index]}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}
