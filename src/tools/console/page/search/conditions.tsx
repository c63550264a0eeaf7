/**
 * The fields of a list's filter, and the tags and the input of a row. Each of them changes the address.
 */
import type { JSX, TargetedKeyboardEvent } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { WorkEntry, WorkFilter } from '../../work/types.ts'
import { mayAct } from '../data/view.ts'
import { changeQuery } from '../frame/route.ts'
import { Icon } from '../parts/icon.tsx'
import { tagParameter } from './filter-parameters.ts'

/** Applies its text after a pause in typing. */
export function TextField(props: {
  readonly name: 'text' | 'input'
  readonly label: string
  readonly filter: WorkFilter
}): JSX.Element {
  const { name, label, filter } = props
  const applied = filter[name] ?? ''
  const [text, setText] = useState(applied)
  useEffect(() => setText((typed) => (typed.trim() === applied ? typed : applied)), [applied])
  useEffect(() => {
    if (text.trim() === applied) return
    const timer = setTimeout(() => changeQuery({ [name]: text.trim() }), 300)
    return () => clearTimeout(timer)
  }, [text])
  return (
    <input
      type="search"
      placeholder={label}
      aria-label={label}
      title="A number matches whole. End with * to find those that start with it."
      maxLength={200}
      value={text}
      onInput={({ currentTarget }) => setText(currentTarget.value)}
    />
  )
}

/** Enter adds `name=value` as a tag, and any other text as the group. */
export function ExactField(): JSX.Element {
  function add({ key, currentTarget }: TargetedKeyboardEvent<HTMLInputElement>): void {
    const text = currentTarget.value.trim()
    if (key !== 'Enter' || text === '') return
    const [, name, value] = /^([^=]+?)\s*=\s*(.+)$/.exec(text) ?? []
    changeQuery(name === undefined ? { group: text } : { [tagParameter(name)]: value })
    currentTarget.value = ''
  }
  return (
    <input
      type="search"
      placeholder="tag=value or group, then Enter"
      aria-label="Filter by tag or group"
      enterKeyHint="search"
      maxLength={251}
      onKeyDown={add}
    />
  )
}

const labelsOf = ({ tags = {}, group }: Pick<WorkEntry, 'tags' | 'group'>) => [
  ...Object.entries(tags).map(([name, value]) => ({
    parameter: tagParameter(name),
    value,
    text: `${name}=${value}`,
  })),
  ...(group === undefined ? [] : [{ parameter: 'group', value: group, text: `group ${group}` }]),
]

export function ActiveConditions({ filter }: { readonly filter: WorkFilter }): JSX.Element | null {
  const error = filter.error === undefined ? [] : [{ parameter: 'error', text: filter.error }]
  // A viewer has no field for it, and can get it with an operator's link.
  const input = filter.input && !mayAct() ? [{ parameter: 'input', text: 'search in inputs' }] : []
  const all = [...labelsOf(filter), ...error, ...input]
  if (all.length === 0) return null
  return (
    <div class="chips active">
      {all.map(({ parameter, text }) => (
        <button
          type="button"
          key={parameter}
          title={text}
          aria-label={`Remove the filter ${text}`}
          onClick={() => changeQuery({ [parameter]: '' })}
        >
          <span>{text}</span> ×
        </button>
      ))}
    </div>
  )
}

export function EntryLabels({ entry }: { readonly entry: WorkEntry }): JSX.Element | null {
  const all = labelsOf(entry)
  if (all.length === 0) return null
  return (
    <div class="chips">
      {all.map(({ parameter, value, text }) => (
        <button
          type="button"
          key={parameter}
          title={`Filter by ${text}`}
          onClick={() => changeQuery({ [parameter]: value })}
        >
          <span>{text}</span>
        </button>
      ))}
    </div>
  )
}

export function Preview({ entry: { preview } }: { readonly entry: WorkEntry }): JSX.Element | null {
  if (preview === undefined) return null
  if ('json' in preview)
    return (
      <p class="q preview" title={String(preview.json)}>
        {String(preview.json)}
      </p>
    )
  return (
    <p class="q withheld" title={preview.hidden}>
      <Icon name="locks" /> The input cannot be read.
    </p>
  )
}
