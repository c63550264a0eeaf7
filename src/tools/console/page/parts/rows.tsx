/**
 * Long lists: the first rows, how many more there are, and a search that finds the rest.
 */
import type { JSX } from 'preact'
import { textMatcher } from '../../../../core/runtime/text/text-match.ts'

export const rowsMax = 50

const collator = new Intl.Collator('en', { numeric: true })
/** `order-2` comes before `order-10`. */
export const byName = (a: string, b: string): number => collator.compare(a, b)

/** Every word must be in one of the texts, by the rule of `textMatcher`. */
export function matches(search: string, ...texts: readonly string[]): boolean {
  return search.split(/\s+/).every((word) => textMatcher(word)(texts.join(' ')))
}

export function More({
  of,
  shown,
}: {
  readonly of: number
  readonly shown: number
}): JSX.Element | null {
  if (of <= shown) return null
  return <p class="more">… and {(of - shown).toLocaleString('en')} more. The search finds them.</p>
}

export function Search(props: {
  readonly text: string
  readonly label: string
  change(text: string): void
}): JSX.Element {
  return (
    <input
      type="search"
      placeholder={props.label}
      aria-label={`Find by ${props.label.toLowerCase()}`}
      value={props.text}
      onInput={({ currentTarget }) => props.change(currentTarget.value)}
    />
  )
}

export interface Choice<Key extends string> {
  readonly key: Key
  readonly text: string
}

/** A segmented control. */
export function Pick<Key extends string>(props: {
  readonly label: string
  readonly choices: readonly Choice<Key>[]
  readonly chosen: Key
  choose(key: Key): void
}): JSX.Element {
  return (
    <fieldset class="pick" aria-label={props.label}>
      {props.choices.map(({ key, text }) => (
        <button
          type="button"
          key={key}
          aria-pressed={key === props.chosen}
          onClick={() => props.choose(key)}
        >
          {text}
        </button>
      ))}
    </fieldset>
  )
}
