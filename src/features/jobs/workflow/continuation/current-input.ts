/**
 * Reads the input of a run's current pass. Commands need it too, so it does not depend on the replay engine.
 */
import type { ResumeEntry } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'

/** Returns the input of `begin`, of the latest `continueAsNew` or of a repair, as it was stored. */
export function readCurrentInput(run: { readInput(): unknown }, history: History): unknown {
  if (history.inputAt !== undefined)
    return (history.read(history.inputAt) as ResumeEntry).input?.value
  const first = history.continuations === 0 ? undefined : history.read(0)
  return first?.type === 'continued' ? first.input : run.readInput()
}
