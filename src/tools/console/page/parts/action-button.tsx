/**
 * A button that asks first, and then runs an operator's command in one process. Viewers do not see it.
 */
import type { JSX } from 'preact'
import { findInstance } from '../data/commands.ts'
import { type ConsoleView, mayAct, view } from '../data/view.ts'
import { act } from '../processes/operate.ts'
import { type Confirmation, notify, showDialog } from './dialog.tsx'

interface Action extends Confirmation {
  readonly verb: string
  readonly instance: string
  readonly command: string
  readonly input: object
  /** Says what has changed since the question was asked, if the answer may no longer hold. */
  readonly findChange?: (now: ConsoleView) => string | undefined
  /** The notice afterwards. */
  readonly done: string | ((output: unknown) => string)
}

export function ActionButton({
  instance,
  command,
  input,
  done,
  findChange,
  ...question
}: Action): JSX.Element | null {
  if (!mayAct() || !view.value || findInstance(view.value, command, [instance]) === undefined)
    return null
  async function run(): Promise<void> {
    if (!(await showDialog(question))) return
    const change = view.value && findChange?.(view.value)
    if (change !== undefined) return notify(`Nothing happened: ${change}.`)
    await act(instance, command, input, typeof done === 'string' ? () => done : done)
  }
  return (
    <button type="button" class={question.hard ? 'danger' : ''} onClick={() => void run()}>
      {question.verb} …
    </button>
  )
}
