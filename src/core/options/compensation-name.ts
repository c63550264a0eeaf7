/**
 * A compensation under a wrong name is refused even with `strict: false`: a rollback would report success with nothing undone.
 */

import { InvalidArgumentError } from '../errors/errors.ts'
import { closestWord } from '../errors/suggestion.ts'
import type { OptionNames } from './option-names.ts'

const synonyms = /^(on)?(undo|rollback|compensat\w*)$/i

/**
 * Call it for a step that can be rolled back.
 * @throws {InvalidArgumentError} the step has no `compensate`, but a function with a name like it.
 */
export function requireCompensationName(
  subject: string,
  step: { readonly compensate?: unknown } | undefined,
  { known }: OptionNames,
): void {
  if (typeof step !== 'object' || step?.compensate !== undefined) return
  for (const option in step) {
    if (known.has(option) || typeof Reflect.get(step, option) !== 'function') continue
    if (!synonyms.test(option) && closestWord(option, ['compensate']) === undefined) continue
    throw new InvalidArgumentError(
      `${subject} has no option "${option}"; did you mean "compensate"? Without it, a rollback would undo nothing`,
      { details: { subject, option, suggestion: 'compensate' } },
    )
  }
}
