/**
 * The check of unknown options for the many calls whose only option is `signal`.
 */
import type { Waiting } from '../node.ts'
import type { MisuseContext } from './misuse.ts'
import { checkOptionNames, optionNames } from './option-names.ts'

const names = optionNames<Waiting>({ signal: true }, { abortSignal: 'signal' })

/** A handler's context, which has a signal beside other fields, may be passed as the options. */
export function checkSignalOption(
  context: MisuseContext,
  subject: string,
  options: Waiting | undefined,
): void {
  if (options?.signal === undefined) checkOptionNames(context, subject, options, names)
}
