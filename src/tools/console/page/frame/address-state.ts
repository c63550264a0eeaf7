/**
 * Page state that is kept in the address, so that it survives a reload and Back, and can be shared as a link.
 * A change replaces the entry in the browser's history: Back leaves the page, and does not undo a keystroke.
 */
import { changeQuery, route } from './route.ts'

type State<Value> = readonly [value: Value, change: (value: Value) => void]

/** The empty text is left out of the address. */
export function useAddressText(name: string): State<string> {
  const text = route.value.query.get(name) ?? ''
  return [text, (next) => changeQuery({ [name]: next })]
}

/** The first choice is the default. It also stands in for an unknown value, because people edit addresses. */
export function useAddressChoice<const Key extends string>(
  name: string,
  choices: readonly [Key, ...Key[]],
): State<Key> {
  const [text, change] = useAddressText(name)
  const [first] = choices
  const chosen = choices.find((choice) => choice === text) ?? first
  return [chosen, (next) => change(next === first ? '' : next)]
}

export function useAddressFlag(name: string): State<boolean> {
  const [text, change] = useAddressText(name)
  return [text === '1', (isSet) => change(isSet ? '1' : '')]
}
