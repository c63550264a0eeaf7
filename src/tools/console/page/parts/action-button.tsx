/**
 * A button that asks first, and then runs an operator's command in one process. Viewers do not see it.
 */
import type { JSX } from 'preact'
import { findInstance } from '../data/commands.ts'
import { mayAct, view } from '../data/view.ts'
import { act } from '../processes/operate.ts'
import { type Confirmation, showDialog } from './dialog.tsx'

interface Action extends Confirmation {
  readonly verb: string
  readonly instance: string
  readonly command: string
  readonly input: object
  /** The notice afterwards. */
  readonly done: string | ((output: unknown) => string)
}

export function ActionButton({
  instance,
  command,
  input,
  done,
  ...question
}: Action): JSX.Element | null {
  if (!mayAct() || !view.value || findInstance(view.value, command, [instance]) === undefined)
    return null
  async function run(): Promise<void> {
    if (await showDialog(question))
      await act(instance, command, input, typeof done === 'string' ? () => done : done)
  }
  return (
    <button type="button" class={question.hard ? 'danger' : ''} onClick={() => void run()}>
      {question.verb} …
    </button>
  )
}
