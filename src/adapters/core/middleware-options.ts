/**
 * Unknown options of middleware, which may have no node.
 */
import type { MisuseContext } from '../../core/options/misuse.ts'
import {
  checkOptionNames,
  type OptionNames,
  requireKnownOptions,
} from '../../core/options/option-names.ts'

export function checkMiddlewareOptions(
  subject: string,
  options: object | undefined,
  names: OptionNames,
  context?: MisuseContext,
): void {
  if (context === undefined) requireKnownOptions(subject, options, names)
  else checkOptionNames(context, subject, options, names)
}
