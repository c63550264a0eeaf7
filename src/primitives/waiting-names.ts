/**
 * The option names of a call that takes only a `signal`.
 */
import type { Waiting } from '../ports/node.ts'
import { type OptionNames, optionNames } from '../ports/options/option-names.ts'

export const waitingNames: OptionNames = optionNames<Waiting>(
  { signal: true },
  { timeout: 'signal', timeoutMs: 'signal', waitMs: 'signal', abortSignal: 'signal' },
)
