/**
 * The public entry to erasure. Its code loads on first use.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireNode, requireOptions } from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { lazyModule } from '../../core/runtime/lazy-module.ts'
import { limitCall } from '../../core/runtime/lifecycle/calls/call-limit.ts'
import type { EraseOptions, ErasureReport } from './types.ts'

const loadRun = lazyModule(() => import('./run.ts'))

const names = optionNames<EraseOptions>(
  { text: true, confirm: true, databases: true, signal: true },
  { dryRun: 'confirm' },
)
const valuesMax = 10_000
const lengthMax = 1_000

/**
 * Finds values, such as a customer's email address, in everything that the namespace stores. With `confirm` it deletes the
 * entries and the payloads of ended work that hold one. It keeps the ids that prevent a repeat, and leaves unfinished work.
 *
 * It is safe to repeat, and to run beside the application. It reads every item, so pass many values in one call.
 *
 * @example
 * const { isClean, findings } = await erase(node, { text: ['ann@example.com', '13800138000'], confirm: true })
 * if (!isClean) console.log(findings.flatMap((finding) => finding.remaining))
 */
export async function erase(node: HoldfastNode, options: EraseOptions): Promise<ErasureReport> {
  requireNode(node)
  // No message shows an argument, which may be a value in the wrong place.
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw new InvalidArgumentError('the options of erase() are no object; expected { text }')
  requireOptions('options of erase()', options)
  checkOptionNames(node, 'erase()', options, names)
  const { confirm = false, databases = [], signal } = options
  const values = checkedValues(options.text)
  if (typeof confirm !== 'boolean')
    throw new InvalidArgumentError('confirm is invalid; expected true or false')
  if (!Array.isArray(databases) || databases.some((driver) => driver?.offers?.database !== true))
    throw new InvalidArgumentError('databases is invalid; expected a list such as [postgres(pool)]')
  const outcome = confirm ? 'unknown' : 'not-applied'
  return limitCall(node.runtime, { subject: 'erase()', signal, outcome }, async () =>
    (await loadRun()).runErasure(node, { values, isConfirmed: confirm, databases, signal }),
  )
}

function checkedValues(text: unknown): readonly string[] {
  const given: readonly unknown[] = Array.isArray(text) ? text : [text]
  if (given.length === 0 || given.length > valuesMax)
    throw new InvalidArgumentError(`text has ${given.length} values; expected 1 to ${valuesMax}`)
  return Array.from(given, (item, index) => {
    const subject = given.length === 1 ? 'text' : `value ${index + 1} of text`
    if (typeof item !== 'string')
      throw new InvalidArgumentError(`${subject} is of the type ${typeof item}; expected a string`)
    const value = item.trim()
    if (value === '') throw new InvalidArgumentError(`${subject} is empty; expected a value`)
    if (value.length <= lengthMax && value.isWellFormed()) return value
    throw new InvalidArgumentError(
      `${subject} is invalid; expected well-formed text of at most ${lengthMax} characters`,
    )
  })
}
