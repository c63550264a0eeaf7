/**
 * The check of unknown options for the many calls whose only option is `signal`.
 */
import type { Waiting } from '../ports/node.ts'
import type { MisuseContext } from './misuse.ts'
import { checkOptionNames, type OptionNames, optionNames } from './option-names.ts'

const names = optionNames<Waiting>(
  { signal: true },
  { abortSignal: 'signal', timeout: 'signal', timeoutMs: 'signal', waitMs: 'signal' },
)

/** A handler's context, which has a signal beside other fields, may be passed as the options. */
export function checkSignalOption(
  context: MisuseContext,
  subject: string,
  options: Waiting | undefined,
  known: OptionNames = names,
): void {
  const isContext =
    options?.signal !== undefined && !('waitMs' in options || 'timeoutMs' in options)
  if (!isContext) checkOptionNames(context, subject, options, known)
}

/** `checkOptionNames` for a call that has more options, and that may also be given a handler's context for them. */
export function checkCallOptions(
  context: MisuseContext,
  subject: string,
  options: object | undefined,
  known: OptionNames,
): void {
  const isContext =
    typeof options === 'object' && options !== null && 'attempt' in options && 'signal' in options
  if (!isContext) checkOptionNames(context, subject, options, known)
}
