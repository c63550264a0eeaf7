/**
 * Unknown options of middleware. Where it has no node to report to, they become warnings of the process.
 */
import process from 'node:process'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, type OptionNames } from '../../core/options/option-names.ts'

const processWarnings: MisuseContext = {
  observer: {
    event: (_, fields) => process.emitWarning(`${fields?.message}`, { type: 'HoldfastWarning' }),
  },
}

export function checkMiddlewareOptions(
  subject: string,
  options: object | undefined,
  names: OptionNames,
  context: MisuseContext = processWarnings,
): void {
  checkOptionNames(context, subject, options, names)
}
