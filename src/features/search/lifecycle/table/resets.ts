/**
 * The register that requests a fill of a generation. Its version changes with each request, and its value is the feed, which stands
 * for the table and the key. Only the processes of that feed write to the generation.
 */
import type { View } from '../catalog.ts'
import { progressOf } from '../filler.ts'
import { type Generation, registerId } from '../generations.ts'

/** `undefined` before the first. */
export const lastResetOf = (view: View, generation: Generation): string | undefined =>
  view.registers.get(registerId('reset', generation))?.version.toString()

export const feedOf = (view: View, generation: Generation): string | undefined =>
  view.registers.get(registerId('reset', generation))?.value as string | undefined

export function isFilled(view: View, generation: Generation): boolean {
  const progress = progressOf(view, generation)
  return progress?.step === 'done' && progress.input === lastResetOf(view, generation)
}
